"""Databases that a node refuses to start on, and the transaction around its migrations."""

import pytest
from django.db import connections
from structlog.testing import capture_logs

from gossip.core.errors import ConfigurationError
from gossip.stores.loading import table_names
from gossip.stores.migrating import atomic_migrations, prepare_database
from tests.gossip.stores.databases import execute


def pose_as_postgres(alias, monkeypatch, **changes):
    """Make a SQLite connection report the vendor and the settings of a PostgreSQL server."""
    settings = {"server_encoding": "UTF8", "synchronous_commit": "on", "fsync": "on"} | changes
    connection = connections[alias]
    connection.ensure_connection()
    connection.connection.create_function("current_setting", 1, settings.get)
    monkeypatch.setattr(connection, "vendor", "postgresql")


def enforces_foreign_keys(alias):
    with connections[alias].cursor() as cursor:
        return cursor.execute("PRAGMA foreign_keys").fetchone() == (1,)


def test_unsupported_database_is_refused_before_connecting(empty, file, monkeypatch):
    monkeypatch.setattr(connections[empty], "vendor", "mysql")
    with pytest.raises(ConfigurationError, match="is mysql, but a node needs SQLite or PostgreSQL"):
        prepare_database(alias=empty)
    assert not file.exists()


def test_server_with_other_encoding_than_utf8_is_refused(alias, monkeypatch):
    pose_as_postgres(alias, monkeypatch, server_encoding="LATIN1")
    with pytest.raises(ConfigurationError, match="its encoding is LATIN1 and must be UTF8"):
        prepare_database(alias=alias)


@pytest.mark.parametrize(
    ("changes", "events"),
    [
        ({}, []),
        ({"fsync": "off"}, ["database_not_durable"]),
        ({"synchronous_commit": "off"}, ["database_not_durable"]),
    ],
)
def test_server_is_logged_only_if_commits_are_not_durable(alias, monkeypatch, changes, events):
    pose_as_postgres(alias, monkeypatch, **changes)
    with capture_logs() as logs:
        prepare_database(alias=alias)
    assert [line["event"] for line in logs] == events


def test_unmigrated_server_is_refused_and_left_unchanged(empty, monkeypatch):
    pose_as_postgres(empty, monkeypatch)
    with pytest.raises(ConfigurationError, match=f"manage.py migrate --database {empty}` first"):
        prepare_database(alias=empty)
    assert table_names(empty) == set()


def test_missing_tables_with_recorded_migrations_are_refused(alias):
    execute(alias, "DROP TABLE gossip_node")
    with pytest.raises(ConfigurationError, match="lacks the node's tables, although their migr"):
        prepare_database(alias=alias)


def test_foreign_keys_are_disabled_only_during_migrations(empty):
    with atomic_migrations(empty):
        assert not enforces_foreign_keys(empty)
    assert enforces_foreign_keys(empty)


def test_failed_migration_is_rolled_back(empty):
    def migrate():
        with atomic_migrations(empty), connections[empty].cursor() as cursor:
            cursor.execute("CREATE TABLE unfinished (id)")
            raise InterruptedError

    with pytest.raises(InterruptedError):
        migrate()
    assert table_names(empty) == set()
