"""Fixtures for a superuser who uses the admin, backed by a fake node."""

from tests.support.fakes.admin_fixtures import client, fake, quick_passwords
from tests.support.fakes.api_fixtures import long_timeouts

__all__ = ["client", "fake", "long_timeouts", "quick_passwords"]
