"""Detecting that the node's SQLite file was deleted or replaced."""

import pytest
from django.db import OperationalError, connections

from gossip.stores.pinned_file import is_lost, pinned
from tests.stores.databases import database_at
from tests.support.process import migrated


@pytest.mark.parametrize("remember_loss", [False, True])
def test_next_attempt_accepts_new_file_unless_loss_is_remembered(alias, file, remember_loss):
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


def test_returned_file_is_accepted_if_connection_stayed_open(link, connection):
    connection.ensure_connection()
    link.unlink()
    assert is_lost(link / "gossip.sqlite3")
    link.symlink_to("release")
    assert not is_lost(link / "gossip.sqlite3")


@pytest.mark.parametrize("was_open", [False, True])
def test_returned_file_is_refused_without_open_connection(link, connection, was_open):
    if was_open:
        connection.ensure_connection()
    link.unlink()
    assert is_lost(link / "gossip.sqlite3")
    connection.close()
    link.symlink_to("release")
    with pytest.raises(OperationalError, match="deleted or replaced"):
        connection.ensure_connection()


def test_different_file_behind_returned_symlink_is_refused(link, connection):
    connection.ensure_connection()
    link.unlink()
    assert is_lost(link / "gossip.sqlite3")
    link.with_name("other").mkdir()
    link.symlink_to("other")
    (link / "gossip.sqlite3").write_bytes(migrated())
    assert is_lost(link / "gossip.sqlite3")
