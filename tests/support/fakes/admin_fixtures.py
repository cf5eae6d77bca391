"""Fixtures for a superuser who uses the admin, with a fake in place of the node."""

from collections.abc import Iterator

import pytest
from django.contrib.auth.models import User
from django.test import Client
from pytest_django import Settings

from gossip.runtime import registry
from gossip.testing.loop import BackgroundLoop
from tests.support.fakes.fake_node import FakeHandle, FakeNode


@pytest.fixture(autouse=True)
def quick_passwords(settings: Settings) -> None:
    """Use a fast password hasher, because Django's default takes a large fraction of a second."""
    settings.PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]


@pytest.fixture
def client(admin_user: User) -> Client:
    """A test client that is logged in as a superuser."""
    client = Client(headers={"host": "localhost"})
    client.force_login(admin_user)
    return client


@pytest.fixture
def fake() -> Iterator[FakeNode]:
    """A fake node that runs in a background thread, and that `gossip.services` talks to."""

    async def make() -> FakeNode:
        return FakeNode()

    with BackgroundLoop() as background:
        fake = background.run(make())
        node = FakeHandle(fake)
        registry.register(node)
        yield fake
        registry.unregister(node)
