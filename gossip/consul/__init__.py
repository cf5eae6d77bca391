"""The part of Consul's HTTP API that proxies, template tools and clients use: docs/consul.md.

`kv` and `catalog` have the views, `base` their base classes, and `blocking` the blocking queries.
"""
