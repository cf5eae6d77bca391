"""Generates `gossip/api/schema/openapi.json`. The `gossip.api.schema` docstring has the command.

Start with `annotations`, which describes each endpoint.
"""
