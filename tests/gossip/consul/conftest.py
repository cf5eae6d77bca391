"""Reuses the fixtures of the HTTP API."""

from tests.support.fakes.api_fixtures import client, configure, fake, node

__all__ = ["client", "configure", "fake", "node"]
