"""Fixtures for an HTTP client that calls the real views, backed by a fake node."""

from tests.api.conftest import client, configure, node, port

__all__ = ["client", "configure", "node", "port"]
