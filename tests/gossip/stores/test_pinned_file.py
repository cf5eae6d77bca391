"""Detecting that the node's SQLite file was deleted or replaced."""

from contextlib import closing

import pytest
from django.db import Error, OperationalError, connections

from gossip.core.replica.entries import Entry
from gossip.stores import sqlite
from gossip.stores.backlog import Backlog
from gossip.stores.loading import begin_epoch
from gossip.stores.pinned_file import is_lost, pinned
from gossip.stores.transactions import Transactions
from tests.gossip.stores.databases import database_at
from tests.support.nodes.node_process import migrated


@pytest.mark.parametrize("remember_loss", [False, True])
def test_remember_loss_option_decides_whether_replaced_database_file_stays_refused(
    alias, file, remember_loss
):
    with pinned(alias, remember_loss=remember_loss):
        assert not is_lost(file)
        file.with_name("new").write_bytes(migrated())
        file.with_name("new").replace(file)
    with pinned(alias, remember_loss=remember_loss):
        assert is_lost(file) == remember_loss


@pytest.fixture
def link(tmp_path):
    """A symlink to the directory of the database."""
    (tmp_path / "release").mkdir()
    (tmp_path / "current").symlink_to("release")
    return tmp_path / "current"


@pytest.fixture
def connection(link, django_db_blocker):
    """Django's connection to a pinned database behind `link`. It is not open yet."""
    with (
        django_db_blocker.unblock(),
        database_at(link / "gossip.sqlite3") as alias,
        pinned(alias, remember_loss=False),
    ):
        yield connections[alias]


def test_database_is_accepted_after_symlink_is_restored_if_connection_stayed_open(link, connection):
    connection.ensure_connection()
    link.unlink()
    assert is_lost(link / "gossip.sqlite3")
    link.symlink_to("release")
    assert not is_lost(link / "gossip.sqlite3")


@pytest.mark.parametrize("was_open", [False, True])
def test_database_is_refused_after_symlink_is_restored_if_no_connection_stayed_open(
    link, connection, was_open
):
    if was_open:
        connection.ensure_connection()
    link.unlink()
    assert is_lost(link / "gossip.sqlite3")
    connection.close()
    link.symlink_to("release")
    with pytest.raises(OperationalError, match="deleted or replaced"):
        connection.ensure_connection()


def test_database_is_refused_if_restored_symlink_leads_to_a_different_file(link, connection):
    connection.ensure_connection()
    link.unlink()
    assert is_lost(link / "gossip.sqlite3")
    link.with_name("other").mkdir()
    link.symlink_to("other")
    (link / "gossip.sqlite3").write_bytes(migrated())
    assert is_lost(link / "gossip.sqlite3")


def test_writes_keep_failing_if_database_file_is_moved_back_without_its_write_ahead_log(
    alias, file
):
    epoch, nothing = begin_epoch("me", 1_000, alias=alias).epoch, Backlog().take(1, ())
    with pinned(alias, remember_loss=False), closing(sqlite.Connection(file)) as reader:
        writer = Transactions(alias, epoch)
        writer.commit([Entry("before", 1, b"1")], nothing)
        assert reader.execute("SELECT count(*) FROM gossip_entry").fetchall() == [(1,)]
        moved = file.rename(file.with_name("moved"))
        with pytest.raises(Error, match="deleted or replaced"):
            writer.commit([Entry("during", 1, b"1")], nothing)

        # An operator who begins a restore removes these files, but the reader still has them open.
        file.with_name(f"{file.name}-wal").unlink()
        file.with_name(f"{file.name}-shm").unlink()
        moved.rename(file)
        with pytest.raises(Error, match="deleted or replaced"):
            writer.commit([Entry("after", 1, b"1")], nothing)
