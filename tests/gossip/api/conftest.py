"""Fixtures for an HTTP client that calls the real views, backed by a fake node."""

from tests.support.api_fixtures import client, configure, fake, long_timeouts, node

__all__ = ["client", "configure", "fake", "long_timeouts", "node"]
