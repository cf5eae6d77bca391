"""Fixtures for both `Client` and `AsyncClient`, and for fake nodes."""

from tests.support.clients.client_fixtures import connect, other_server, server

__all__ = ["connect", "other_server", "server"]
