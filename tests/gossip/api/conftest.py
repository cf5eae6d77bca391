"""Fixtures for an HTTP client that calls the real views, backed by a fake node."""

from tests.support.fakes.api_fixtures import client, configure, fake, long_timeouts, node

__all__ = ["client", "configure", "fake", "long_timeouts", "node"]
