"""Tests of the API in a Django site that runs under WSGI."""

from collections.abc import Iterator

import pytest
from django.db import connections
from django.test import Client

from gossip import services
from gossip.testing import memory_node


@pytest.fixture
def client() -> Iterator[Client]:
    """A WSGI test client, for a project that has `ATOMIC_REQUESTS` enabled."""
    with memory_node(), pytest.MonkeyPatch.context() as patch:
        patch.setitem(connections.settings["default"], "ATOMIC_REQUESTS", True)
        yield Client(headers={"host": "localhost"})


@pytest.mark.slow
def test_a_long_listing_through_wsgi_is_complete(client: Client) -> None:
    for number in range(700):
        services.set(f"k{number:03}", "x" * 200)
    found = client.get("/gossip/data").json()["data"]
    assert len(found) == 700


def test_event_stream_under_wsgi_gets_501(client: Client) -> None:
    answer = client.get("/gossip/events")
    assert (answer.status_code, answer.json()["message"]) == (501, "Events need an ASGI server")


def test_node_views_work_with_atomic_requests_enabled(client: Client) -> None:
    assert client.get("/").status_code == 200
    assert client.get("/gossip/health").status_code == 200
