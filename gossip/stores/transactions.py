"""Runs the journal's transactions, and manages its database connection.

If the connection to the server breaks during a commit, or SQLite fails to flush a commit, the
outcome is unknown. The commit is then *in doubt* until the caller has repeated it successfully.

If an existing connection to a server turns out to be broken, the transaction is retried immediately
on a new connection.
"""

import sqlite3
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from django.db import Error as DatabaseFailure
from django.db import connections, transaction

from gossip.core.replica.entries import Entry
from gossip.runtime.interfaces import DatabaseLost, EpochOver, TagTable
from gossip.stores import sqlite
from gossip.stores.backlog import BacklogBatch
from gossip.stores.damage import note_dropped, replace_damaged
from gossip.stores.pinned_file import connections_to, is_lost, path_of
from gossip.stores.rows import (
    delete_peers,
    delete_tombstones,
    insert_records,
    lock_epoch,
    stored_epoch,
    stored_node_id,
    upsert_entries,
    upsert_peers,
)
from gossip.stores.sync_status import write_parts, write_sync_status
from gossip.stores.tombstone_hashes import append_hashes


class Transactions:
    """Writes to the database for as long as the given epoch is current.

    Call all methods from the same thread, because Django's connections are per thread.
    """

    def __init__(self, alias: str, epoch: int, node_id: str | None = None) -> None:
        """Prepare to write to the database `alias` on behalf of the node `node_id`.

        If another process takes over the database, `node_id` is used to tell whether that process
        is a different node or a standby worker of this node.
        """
        self.in_doubt = False
        """Whether a failed commit may actually have succeeded. The next success resets this."""
        self.file = path_of(alias)
        self._rescue = f"{self.file}.lost-{time.time_ns() // 1_000_000}"
        """Where to back up the open database if its SQLite file is deleted or replaced.

        The name includes the time, so that it doesn't overwrite the backup of an earlier run.
        """
        self._alias = alias
        self._epoch = epoch
        self._node_id = node_id
        self._committing: Any = None
        """The driver's connection, set when all statements have run and only the commit remains."""

    def commit(
        self, written: Sequence[Entry], learned: BacklogBatch, tags: TagTable | None = None
    ) -> None:
        """Save local writes (`written`) and background changes (`learned`) in one transaction.

        If `tags` is given, the transaction also replaces the run-time tags.

        Raises `django.db.Error`, or `TakenOver` if another process has taken over.
        """
        if is_lost(self.file):
            # Close the connection only if the file is lost for good. If its whole directory is
            # missing, the file may come back, and writes can then resume only if the connection has
            # stayed open.
            if not connections_to(self.file):
                self._empty_lost_log()
            raise DatabaseFailure(
                "the database file was deleted or replaced: save the keys with"
                " `gossipnode export FILE --url URL` before you restart the node"
            )
        connection = connections[self._alias]
        before = connection.connection
        self._committing = None
        try:
            self._transact(written, learned, tags)
        except DatabaseFailure as error:
            stale = self._lost(before)
            if self._committing is not None:
                self.in_doubt |= self._lost(self._committing) or sqlite.may_have_committed(error)
            # Close the connection, which may be broken, so that the next attempt opens a new one.
            connection.close()
            if not stale:
                raise
            self.commit(written, learned, tags)
        self.in_doubt = False

    def checkpoint_early(self) -> None:
        """Run a SQLite checkpoint if enough rows have changed. Call it when no write is queued."""
        driver: Any = connections[self._alias].connection
        if isinstance(driver, sqlite.Connection):
            driver.checkpoint_early()

    def checkpoint(self) -> bool:
        """Run a SQLite checkpoint. Return False if it should be tried again later."""
        driver: Any = connections[self._alias].connection
        return isinstance(driver, sqlite.Connection) and driver.checkpoint()

    def close(self) -> None:
        """Close the connection."""
        if is_lost(self.file):
            self._empty_lost_log()
        connections[self._alias].close()

    def _empty_lost_log(self) -> None:
        """Clean up after the SQLite file was deleted or replaced.

        Back up the database through the open connection, empty its write-ahead log, and close the
        connection. SQLite would otherwise leave the log behind, and apply it to the next file at
        this path.
        """
        # The journal calls this on every retry. After the first success, the connection is closed
        # and there is nothing to do.
        if (driver := connections[self._alias].connection) is not None:
            with suppress(OSError, sqlite3.Error):
                # Back up the database before emptying the write-ahead log, because the log may have
                # the only copy of acknowledged writes.
                if Path(f"{self.file}-wal").exists():
                    with closing(sqlite.Connection(self._rescue)) as copy:
                        driver.backup(copy)
                sqlite.empty_log(driver)
                connections[self._alias].close()

    def _lost(self, driver: Any) -> bool:
        """Return whether this driver connection, if any, broke or was replaced by Django."""
        connection = connections[self._alias]
        return driver is not None and not (
            connection.connection is driver and connection.is_usable()
        )

    def _connect(self) -> None:
        connection = connections[self._alias]
        if connection.connection is None:
            # We manage this connection ourselves, because it is outside Django's request cycle.
            connection.ensure_connection()
            driver: Any = connection.connection
            if connection.vendor == "sqlite":
                # Keep SQLite's undo data for multi-row statements in memory. By default it goes to
                # a temporary file, which needs disk space outside the data directory.
                with connection.cursor() as cursor:
                    cursor.execute("PRAGMA temp_store = MEMORY")
            if isinstance(driver, sqlite.Connection):
                driver.checkpoint_at(sqlite.CHECKPOINT_PAGES)

    def _upsert(self, entries: Sequence[Entry]) -> None:
        if upsert_entries(self._alias, entries) < len(entries):
            replace_damaged(self._alias, entries)

    def _transact(
        self, written: Sequence[Entry], learned: BacklogBatch, tags: TagTable | None
    ) -> None:
        self._connect()
        kept = [peer for peer in learned.peers.values() if peer is not None]
        forgotten = [node_id for node_id, peer in learned.peers.items() if peer is None]
        with transaction.atomic(using=self._alias, durable=True):
            # Lock the node's row before anything else. This waits for a takeover that is in
            # progress, and makes later takeovers wait for this transaction.
            if not lock_epoch(self._alias, self._epoch):
                owner = stored_node_id(self._alias)
                if self._node_id and owner and owner != self._node_id:
                    raise DatabaseLost(owner)
                raise EpochOver(self._epoch, stored_epoch(self._alias))
            self._upsert(list(learned.entries.values()))
            if learned.dropped:
                delete_tombstones(self._alias, learned.dropped.values())
                append_hashes(self._alias, learned.dropped.values())
                note_dropped(self._alias, learned.dropped)
            # Save local writes after removing tombstones. An imported entry may be older than a
            # tombstone that is being removed, and the upsert would skip it if that row still
            # existed.
            self._upsert(written)
            if tags is not None:
                write_parts(self._alias, tags=tags)
            if kept:
                upsert_peers(self._alias, kept)
            if forgotten:
                delete_peers(self._alias, forgotten)
            if learned.records:
                insert_records(self._alias, learned.records.values())
            if learned.sync_status is not None:
                write_sync_status(self._alias, learned.sync_status.sync_status)
            self._committing = connections[self._alias].connection
        if self.in_doubt and connections[self._alias].vendor == "sqlite":
            with connections[self._alias].wrap_database_errors:
                sqlite.empty_log(self._committing)
