"""Fixtures for calling the real ASGI handler, with an in-memory fake in place of the node."""

import dataclasses
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, cast

import httpx2
import pytest
from django.conf import settings
from django.test import override_settings

from gossip.api.handler import ApiHandler
from gossip.runtime import registry
from tests.support.fakes.fake_node import FakeHandle, FakeNode
from tests.support.waiting import DEADLINE

type Configure = Callable[..., httpx2.AsyncClient]


@pytest.fixture(autouse=True)
def long_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a slow or paused machine from reaching the views' timeouts of a few seconds."""
    for name in (
        "gossip.api.throttling.THROTTLE_TIMEOUT",
        "gossip.dashboard.views.HISTORY_TIMEOUT",
        "gossip.services.dispatch.TIMEOUT",
    ):
        monkeypatch.setattr(name, DEADLINE)


@pytest.fixture
async def node() -> AsyncIterator[FakeHandle]:
    """Register a fake node as the node that runs in this process."""
    handle = FakeHandle(FakeNode())
    registry.register(handle)
    yield handle
    registry.unregister(handle)


@pytest.fixture
def fake(node: FakeHandle) -> FakeNode:
    """The registered `FakeNode`, through which tests set its data and members."""
    return node.interface


@pytest.fixture
def configure() -> Iterator[Configure]:
    """A factory that overrides node settings and returns an HTTP client with the given address."""
    overrides: list[override_settings] = []

    def make(*, address: str = "127.0.0.1", **changes: Any) -> httpx2.AsyncClient:
        node = dataclasses.replace(settings.GOSSIP, **changes)
        override = override_settings(GOSSIP=node)
        override.enable()
        overrides.append(override)
        # Create the handler after overriding the settings, which its middleware reads only once.
        transport = httpx2.ASGITransport(
            cast("Any", ApiHandler()), client=(address, 50_000), raise_app_exceptions=False
        )
        return httpx2.AsyncClient(transport=transport, base_url="http://localhost:3001")

    yield make
    for override in reversed(overrides):
        override.disable()


@pytest.fixture
def client(configure: Configure, fake: FakeNode) -> httpx2.AsyncClient:
    """An HTTP client on loopback, for a node with default settings."""
    return configure()
