"""Generates `gossip/api/schema/openapi.json`; that package says how to run it."""
