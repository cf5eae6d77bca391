"""Databases for single tests, with the settings of the real one, and ways to break them."""

import sqlite3
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

import psycopg
import pytest
from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.backends.signals import connection_created

from gossip.conf.databases import postgres, settings_of
from gossip.core.replica.entries import Entry
from gossip.models import (
    DamagedRow,
    EntryRow,
    HashBlockRow,
    HistoryRow,
    NodeRow,
    PeerRow,
    StandingRow,
)
from gossip.stores import transactions
from gossip.stores.loading import load_entries
from gossip.stores.rows import upsert_entries
from tests.support.nodes.node_process import migrated

ALIAS = "node"


def database_at(
    file: Path, *, timeout: float = 0.05, tables: bool = True
) -> AbstractContextManager[str]:
    """Point `ALIAS` at this file. Yields the alias.

    If `tables` is true, a missing file is copied from a migrated template, which is much faster
    than running the migrations. `timeout` is the lock timeout in seconds. It is short by default,
    so that tests of a locked database are fast.
    """
    if tables and not file.exists():
        file.write_bytes(migrated())
    default = connections.databases["default"]
    return _aliased({"NAME": file, "OPTIONS": default["OPTIONS"] | {"timeout": timeout}})


def database_on(url: str, *, timeout: str = "50ms") -> AbstractContextManager[str]:
    """Point `ALIAS` at this database of a server. Yields the alias."""
    database = postgres().parse(url)
    settings = settings_of(database, Path())
    options = settings["OPTIONS"]
    options["options"] += f" -c lock_timeout={timeout}"
    return _aliased(settings)


@contextmanager
def _aliased(settings: dict[str, object]) -> Iterator[str]:
    connections.databases[ALIAS] = connections.databases["default"] | settings
    try:
        yield ALIAS
    finally:
        connections[ALIAS].close()
        del connections[ALIAS]
        del connections.databases[ALIAS]


@contextmanager
def emptied(url: str, *, timeout: str = "50ms") -> Iterator[str]:
    """Point `ALIAS` at this PostgreSQL database, and empty the node's tables. Yields the alias."""
    with database_on(url, timeout=timeout) as alias:
        tables = DamagedRow, EntryRow, HashBlockRow, PeerRow, HistoryRow, NodeRow, StandingRow
        for model in tables:
            model.objects.using(alias).all().delete()
        yield alias


@contextmanager
def every_connection(pragma: str) -> Iterator[None]:
    """Run a pragma on each connection opened within this block, including the journal's."""

    def run(connection: BaseDatabaseWrapper, **_: Any) -> None:
        with connection.cursor() as cursor:
            cursor.execute(pragma)

    connection_created.connect(run)
    try:
        yield
    finally:
        connection_created.disconnect(run)


@contextmanager
def locked(file: Path) -> Iterator[sqlite3.Connection]:
    """Lock the database like another program whose write never ends. Yields its connection."""
    other = sqlite3.connect(file, isolation_level=None)
    other.execute("BEGIN EXCLUSIVE")
    try:
        yield other
    finally:
        other.rollback()
        other.close()


@contextmanager
def locked_on(url: str) -> Iterator[psycopg.Connection]:
    """Lock the node's table on PostgreSQL from another connection, and yield that connection."""
    with psycopg.connect(url) as other:
        other.execute("LOCK TABLE gossip_node IN ACCESS EXCLUSIVE MODE")
        yield other
        other.rollback()


def paused_transactions(monkeypatch: pytest.MonkeyPatch) -> tuple[threading.Event, threading.Event]:
    """Make every journal transaction pause before it saves entries.

    Returns two events. The journal sets the first when it pauses, and resumes when the test sets
    the second.
    """
    within, go_on = threading.Event(), threading.Event()

    def upsert(*arguments: Any) -> int:
        within.set()
        assert go_on.wait(30)
        return upsert_entries(*arguments)

    monkeypatch.setattr(transactions, "upsert_entries", upsert)
    return within, go_on


def node_row(alias: str) -> NodeRow:
    """Return the node's row, and close the connection so that any thread can call this safely."""
    try:
        return NodeRow.objects.using(alias).get()
    finally:
        connections[alias].close()


def stored(alias: str) -> list[Entry]:
    return [entry for batch in load_entries(alias=alias) for entry in batch]


def execute(alias: str, sql: str) -> None:
    try:
        with connections[alias].cursor() as cursor:
            cursor.execute(sql)
    finally:
        connections[alias].close()
