"""Development tools, which aren't installed with gossipnode.

`demo_cluster` implements `make cluster`, and `openapi` generates the OpenAPI document.
"""
