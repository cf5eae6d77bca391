"""The journal's transactions after a takeover, and after the database file is lost."""

import sqlite3
from contextlib import closing

import pytest
from django.db import Error

from gossip.core.replica.entries import Entry
from gossip.runtime.interfaces import DatabaseLost, EpochOver
from gossip.stores.backlog import Backlog
from gossip.stores.loading import begin_epoch
from gossip.stores.pinned_file import pinned
from gossip.stores.transactions import Transactions
from tests.gossip.stores.databases import stored

NOTHING = Backlog().take(1)
BEFORE, AFTER = Entry("before", 1, b"1"), Entry("after", 1, b"1")


@pytest.fixture
def writer(alias):
    """The transactions of the node `me`, which has saved `BEFORE`."""
    epoch = begin_epoch("me", 1, alias=alias).epoch
    with pinned(alias, remember_loss=False):
        transactions = Transactions(alias, epoch, "me")
        transactions.commit([BEFORE], NOTHING)
        yield transactions


def keys_in(file):
    with closing(sqlite3.connect(file)) as database:
        return [key for [key] in database.execute("SELECT key FROM gossip_entry")]


@pytest.mark.parametrize(
    ("successor", "error", "reason"),
    [
        ("me", EpochOver, "the epoch is 2, ours was 1"),
        ("other", DatabaseLost, "the node other has taken this node's database"),
    ],
)
def test_transaction_after_takeover_stores_nothing(alias, writer, successor, error, reason):
    begin_epoch(successor, 1, alias=alias)
    backlog = Backlog()
    backlog.add_entry(Entry("learned", 1, b"1"))
    with pytest.raises(error, match=reason):
        writer.commit([AFTER], backlog.take(1))
    assert stored(alias) == [BEFORE]


def test_deleted_database_is_backed_up_only_once(writer, file):
    file.unlink()
    with pytest.raises(Error, match="deleted or replaced"):
        writer.commit([AFTER], NOTHING)
    [backup] = file.parent.glob("*.lost-*")
    assert keys_in(backup) == [BEFORE.key]
    backup.unlink()
    with pytest.raises(Error, match="deleted or replaced"):
        writer.commit([AFTER], NOTHING)
    assert not backup.exists()


def test_close_backs_up_deleted_database_and_empties_write_ahead_log(writer, file):
    file.unlink()
    writer.close()
    [backup] = file.parent.glob("*.lost-*")
    assert keys_in(backup) == [BEFORE.key]
    assert not any(log.stat().st_size for log in file.parent.glob("*-wal"))


def test_close_of_intact_database_leaves_only_database_file(writer, file):
    writer.close()
    assert list(file.parent.iterdir()) == [file]
