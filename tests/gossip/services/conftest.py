"""Fixtures that put a fake node behind `gossip.services`."""

from tests.support.fakes.api_fixtures import fake, long_timeouts, node

__all__ = ["fake", "long_timeouts", "node"]
