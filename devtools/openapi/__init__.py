"""Describes the HTTP API, so that `make generate` can write `gossip/api/schema/openapi.json`.

Start with `annotations`, which describes each endpoint.
"""
