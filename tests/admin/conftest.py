from collections.abc import Iterator

import pytest
from pytest_django import Settings

from gossip.runtime import registry
from gossip.testing.loop import BackgroundLoop
from tests.api.conftest import FakeNode
from tests.support.fake_port import FakePort


@pytest.fixture(autouse=True)
def quick_passwords(settings: Settings) -> None:
    """Hash passwords at once: Django's default takes a good part of a second for each."""
    settings.PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]


@pytest.fixture
def port() -> Iterator[FakePort]:
    """The port of a node that runs in a thread of its own."""

    async def make() -> FakePort:
        return FakePort()

    with BackgroundLoop() as background:
        fake = background.run(make())
        node = FakeNode(fake)
        registry.register(node)
        yield fake
        registry.unregister(node)
