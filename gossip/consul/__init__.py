"""The part of Consul's HTTP API that its tools and clients use: docs/clients/consul.md.

`kv` and `catalog` have the views, `base` their base classes, and `blocking` the blocking queries.
"""
