"""The migrations of a first start or an upgrade are atomic, even if the process is killed."""

import sqlite3
import sys
from collections.abc import Iterable, Iterator
from contextlib import closing
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from django.db.migrations.loader import MigrationLoader

from tests.support.child_process import clean_environment, run_command
from tests.support.servers.postgres import Postgres, postgres

pytestmark = pytest.mark.slow

FULL = pytest.mark.full
SOME = ("auth.0001_initial", "gossip.0006_standing")
"""Migrations that Django records only after committing them (the second only on PostgreSQL)."""


class Databases:
    """Creates, migrates and inspects test databases, on SQLite or on a PostgreSQL server."""

    def __init__(self, directory: Path, server: Postgres | None = None) -> None:
        self._directory, self._server, self._numbers = directory, server, count()

    def new(self) -> str:
        if self._server:
            return self._server.new_database()
        return str(self._directory / f"{next(self._numbers)}.sqlite3")

    def migrate(self, way: str, names: Iterable[str] | dict[str, str]) -> None:
        """Migrate these databases. `names` may map each to the moment to kill its process."""
        moments = names if isinstance(names, dict) else dict.fromkeys(names, "never")
        variables = {"GOSSIP_DATA_DIR": str(self._directory)}
        if self._server:
            variables["DATABASE_URL"] = self._server.url("postgres")
        program = [sys.executable, "-m", "tests.gossip.stores.killed_migrations", way]
        run_command(
            [*program, *map(":".join, moments.items())],
            env=clean_environment() | variables | {"DJANGO_SETTINGS_MODULE": "gossipnode.settings"},
        )

    def content(self, name: str) -> list[Any]:
        """Return the tables and indexes, the recorded migrations and the permissions."""
        schema = "SELECT name, sql FROM sqlite_master"
        if self._server:
            schema = """
                SELECT table_name, column_name FROM information_schema.columns
                WHERE table_schema = 'public'
                UNION SELECT tablename, indexname FROM pg_indexes WHERE schemaname = 'public'
            """
        found = self._rows(name, schema)
        tables = {table for table, _ in found}
        for table, columns in (("django_migrations", "app, name"), ("auth_permission", "codename")):
            if table in tables:
                found += self._rows(name, f"SELECT {columns} FROM {table}")
        return sorted(found, key=str)

    def _rows(self, name: str, query: str) -> list[Any]:
        if self._server:
            return self._server.execute(query, name)
        with closing(sqlite3.connect(name)) as database:
            return database.execute(query).fetchall()


@pytest.fixture
def databases(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Databases]:
    if request.param == "sqlite":
        yield Databases(tmp_path)
    else:
        with postgres() as server:
            yield Databases(tmp_path, server)


def migrations(every: bool) -> list[str]:
    return [".".join(key) for key in MigrationLoader(None).graph.nodes] if every else list(SOME)


def cases(test: Any) -> Any:
    return pytest.mark.parametrize(
        ("databases", "way", "every"),
        [
            ("sqlite", "start", False),
            pytest.param("sqlite", "start", True, marks=FULL),
            pytest.param("sqlite", "command", False, marks=FULL),
            pytest.param("postgres", "command", True, marks=FULL),
        ],
        indirect=["databases"],
    )(test)


@cases
def test_killed_first_migration_leaves_database_empty(
    databases: Databases, way: str, every: bool
) -> None:
    killed = {databases.new(): moment for moment in (*migrations(every), "permissions")}
    databases.migrate(way, killed)
    assert [moment for name, moment in killed.items() if databases.content(name)] == []


@cases
def test_killed_upgrade_leaves_database_unchanged(
    databases: Databases, way: str, every: bool
) -> None:
    moments = ["permissions", *(each for each in migrations(every) if each.startswith("gossip"))]
    name, whole = databases.new(), databases.new()
    databases.migrate("first_release", [name])
    before = databases.content(name)
    for moment in sorted(set(moments) - {"gossip.0001_initial"}):
        databases.migrate(way, {name: moment})
        assert databases.content(name) == before, moment
    databases.migrate(way, [name, whole])
    assert databases.content(name) == databases.content(whole) != before


@cases
def test_migrations_interrupted_in_earlier_release_are_completed(
    databases: Databases, way: str, every: bool
) -> None:
    whole, killed = databases.new(), {databases.new(): moment for moment in migrations(every)}
    databases.migrate("django", killed | {whole: "never"})
    databases.migrate(way, list(killed))
    expected = databases.content(whole)
    assert [moment for name, moment in killed.items() if databases.content(name) != expected] == []


@FULL
@pytest.mark.parametrize("databases", ["sqlite", "postgres"], indirect=True)
def test_plain_django_migrate_completes_interrupted_gossip_migrations(databases: Databases) -> None:
    ours = [each for each in migrations(every=True) if each.startswith("gossip.")]
    whole, killed = databases.new(), {databases.new(): moment for moment in ours}
    databases.migrate("django", killed | {whole: "never"})
    databases.migrate("django", list(killed))
    expected = databases.content(whole)
    assert [moment for name, moment in killed.items() if databases.content(name) != expected] == []
