"""Each database error is reported with the remedy for its cause."""

import os

import pytest
from django.db import OperationalError, connections

from gossip.core.errors import ConfigurationError
from gossip.stores.errors import database_error, diagnosis, explaining_errors
from tests.gossip.stores.databases import database_on
from tests.gossip.stores.driver_errors import django_error

CANNOT_OPEN = django_error("SQLITE_CANTOPEN")
FORBIDDEN = "you don't have permission"


def test_full_disk_error_includes_directory(empty, file):
    assert str(database_error(empty, django_error("SQLITE_FULL", "disk\n full"))) == (
        f"the database {file} cannot be used: disk full. The disk is full. Free some space on the"
        f" file system that contains {file.parent}."
    )


def test_locked_database_error_suggests_retry(empty, file):
    message = str(database_error(empty, django_error("SQLITE_BUSY")))
    assert message.startswith(f"the database {file} is locked by another process")


def test_existing_file_that_cannot_be_opened_is_reported_as_forbidden(empty, file):
    file.touch()
    assert FORBIDDEN in str(database_error(empty, CANNOT_OPEN))


def test_inaccessible_directory_is_reported_as_forbidden(empty, file, monkeypatch):
    # Root ignores permissions, so simulate a directory that belongs to another user.
    monkeypatch.setattr(os, "access", lambda path, mode: path == file.parent and mode == os.F_OK)
    assert FORBIDDEN in str(database_error(empty, CANNOT_OPEN))


@pytest.mark.parametrize("name", ["gossip.sqlite3", "missing/gossip.sqlite3"])
def test_missing_file_is_reported_as_missing(empty, tmp_path, name):
    connections[empty].settings_dict["NAME"] = tmp_path / name
    reason = "the file doesn't exist. To create it, start the node first"
    assert reason in str(database_error(empty, CANNOT_OPEN))


def test_missing_default_database_error_suggests_migrate(file, monkeypatch):
    monkeypatch.setitem(connections["default"].settings_dict, "NAME", file)
    assert "run `manage.py migrate` or start" in str(database_error("default", CANNOT_OPEN))


@pytest.mark.parametrize(
    ("code", "ending"),
    [
        ("SQLITE_IOERR_READ", ". Check the disk and the system log for errors."),
        ("SQLITE_CONSTRAINT", ""),
    ],
)
def test_error_ends_with_advice_for_code(empty, code, ending):
    assert str(database_error(empty, django_error(code))).endswith(
        f"cannot be used: it failed{ending}"
    )


@pytest.mark.parametrize(
    ("cause", "expected"),
    [
        ("Connection refused", "connection refused. Check that PostgreSQL is running"),
        (
            "SSL error: certificate verify failed",
            "SSL error: certificate verify failed. Check the certificates",
        ),
        ("FATAL:  wrong password", "wrong password. Correct DATABASE_URL"),
        ('FATAL:  role "me" does not exist', 'role "me" does not exist. Correct DATABASE_URL'),
    ],
)
def test_postgres_connection_error_is_reduced_to_cause_and_remedy(cause, expected):
    error = OperationalError(f"connection to server failed: {cause}\n\tIs the server running?")
    # This only configures the alias, and doesn't connect.
    with database_on("postgres:///node") as alias:
        assert diagnosis(alias, error).startswith(expected)


def test_sqlite_error_without_code_gets_no_postgres_advice(empty):
    assert diagnosis(empty, OperationalError("it failed")) == "it failed"


def test_explaining_errors_converts_error_and_closes_connection(empty):
    with pytest.raises(ConfigurationError, match="no such table"), explaining_errors(empty):
        connections[empty].cursor().execute("SELECT * FROM missing")
    assert connections[empty].connection is None
