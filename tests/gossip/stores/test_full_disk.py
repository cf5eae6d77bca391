"""Recognizing a full disk, and noticing that it has free space again."""

import errno
import fcntl
import os

import pytest
from django.db import OperationalError, connections
from psycopg import errors

from gossip.stores import full_disk
from gossip.stores.full_disk import full_disk_advice, has_room, is_full_disk
from tests.gossip.stores.databases import database_on
from tests.gossip.stores.driver_errors import django_error


@pytest.fixture(autouse=True)
def plain_fsync(monkeypatch):
    """Use `fsync` on macOS too."""
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)


def fail_syncs(monkeypatch, number):
    def fail(_descriptor):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(os, "fsync", fail)


@pytest.mark.parametrize(
    "size", [full_disk.MIN_FREE_BYTES, 100], ids=["default", "smaller_than_buffer"]
)
def test_has_room_syncs_all_trial_data_and_leaves_no_file(empty, tmp_path, monkeypatch, size):
    sizes = []
    monkeypatch.setattr(full_disk, "MIN_FREE_BYTES", size)
    monkeypatch.setattr(os, "fsync", lambda file: sizes.append(os.fstat(file).st_size))
    assert has_room(empty)
    assert sizes == [size]
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("number", "expected"), [(errno.ENOSPC, False), (errno.EDQUOT, False), (errno.EIO, True)]
)
def test_has_room_is_false_only_if_sync_fails_for_lack_of_space(
    empty, monkeypatch, number, expected
):
    fail_syncs(monkeypatch, number)
    assert has_room(empty) is expected


@pytest.mark.parametrize(
    ("cause", "expected"), [(errors.DiskFull, False), (errors.InsufficientPrivilege, True)]
)
def test_has_room_on_postgres_is_false_only_for_disk_full_error(
    empty, monkeypatch, cause, expected
):
    def fail(*_):
        raise OperationalError from cause()

    connections[empty].ensure_connection()
    monkeypatch.setattr(connections[empty], "vendor", "postgresql")
    with connections[empty].execute_wrapper(fail):
        assert has_room(empty) is expected


@pytest.mark.parametrize("code", ["SQLITE_IOERR_SHMSIZE", "SQLITE_CANTOPEN"])
def test_io_error_counts_as_full_disk_only_without_free_space(empty, monkeypatch, code):
    assert not is_full_disk(empty, django_error(code))
    fail_syncs(monkeypatch, errno.ENOSPC)
    assert is_full_disk(empty, django_error(code))


def test_full_disk_advice_for_postgres_includes_server():
    # This only configures the alias, and doesn't connect.
    with database_on("postgres:///node") as alias:
        assert "the PostgreSQL server of postgres:///node" in full_disk_advice(alias)
