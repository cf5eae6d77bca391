"""The part of Consul's HTTP API that proxies, template tools and clients use: docs/consul.md."""
