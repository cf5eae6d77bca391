"""A direct read from the database raises `Unavailable` if the database can't be used."""

from contextlib import closing

import pytest
from django.core.exceptions import SynchronousOnlyOperation

from gossip.core.errors import ConfigurationError, Unavailable
from gossip.stores import database_reads
from gossip.stores.database_reads import NEEDS_THREADS, DirectReads, StoredEntries


def failing(error):
    def read(**_):
        raise error

    return read


@pytest.fixture
def stored():
    with closing(StoredEntries("default")) as reader:
        yield reader


def test_blocking_read_of_unusable_database_raises_unavailable(stored):
    with pytest.raises(Unavailable, match="does not answer: disk error"):
        stored.read_now(failing(ConfigurationError("disk error")))


@pytest.mark.parametrize("error", [ConfigurationError, TimeoutError])
async def test_async_read_of_unusable_database_raises_unavailable(stored, monkeypatch, error):
    monkeypatch.setattr(database_reads, "contents", failing(error()))
    with pytest.raises(Unavailable, match=r"neither a worker nor the database answers: \w"):
        await stored.contents()


def test_direct_read_of_unusable_database_raises_unavailable():
    with pytest.raises(Unavailable, match="disk error"):
        DirectReads("default").read_now(failing(ConfigurationError("disk error")))


def test_direct_read_in_event_loop_raises_unavailable():
    with pytest.raises(Unavailable) as refusal:
        DirectReads("default").read_now(failing(SynchronousOnlyOperation()))
    assert str(refusal.value) == NEEDS_THREADS
