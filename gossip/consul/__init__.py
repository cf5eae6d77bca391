"""A subset of Consul's HTTP API, so that Consul's tools and clients can use a node.

docs/clients/consul.md lists what is supported. Start reading at `urls` and `base`. The views are in
`kv` and `catalog`, and `blocking` implements blocking queries (long polling).
"""
