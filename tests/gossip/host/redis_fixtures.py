"""Fixtures for the tests of a node with Redis, and of its lease."""

import pytest

from tests.gossip.stores.databases import database_at


@pytest.fixture(autouse=True)
def pause_tolerant_timeouts(monkeypatch):
    """Keep a short pause of the test process from looking like a Redis outage.

    The timeouts remain finite, because several tests wait for a hanging server to reach them.
    """
    monkeypatch.setattr("gossip.conf.backends.SERVER_TIMEOUT", 3.0)
    monkeypatch.setattr("gossip.host.redis.client.CALL_TIMEOUT", 6.0)


@pytest.fixture
def alias(tmp_path, django_db_blocker):
    with django_db_blocker.unblock(), database_at(tmp_path / "gossip.sqlite3") as alias:
        yield alias
