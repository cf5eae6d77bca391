"""Loads entries, members and history from the database, and begins a new `Epoch` at startup.

Call these functions from a thread without an event loop. Unless they say otherwise, those that
query the database close the thread's connection, and raise a one-line `ConfigurationError` if the
database can't be read or an entry's row is damaged.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from django.db import Error as DatabaseFailure
from django.db import connections, transaction
from msgspec.structs import replace

from gossip.core.machine.events import Restored
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.steps import BULK_BYTES
from gossip.core.replica.sync_status import SyncStatus
from gossip.logs.logger import get_logger
from gossip.models import HistoryRow, NodeRow, PeerRow
from gossip.runtime.history import Record
from gossip.runtime.interfaces import TagTable
from gossip.stores.damage import damaged_keys, note_repairs, quarantine, repair_index
from gossip.stores.entry_row import Row
from gossip.stores.errors import database_error, explaining_errors
from gossip.stores.integrity import RowDamaged, entry_from_row, key_of, restored_entry
from gossip.stores.row_scan import LocatedRow, select_after, select_keys, select_rows
from gossip.stores.rows import PEER_COLUMNS, peer_from_row
from gossip.stores.sync_status import begin_sync_status, replace_cluster, write_sync_status
from gossip.stores.tags import begin_tags
from gossip.stores.tombstone_hashes import hashes_after

log = get_logger()

BATCH_SIZE = 1_000
"""The default maximum number of entries in a batch. The caller can pause between batches."""
STARTUP_BATCH_SIZE = 5_000
"""The maximum number of entries to load at a time during startup.

It is larger than `BATCH_SIZE` because no client is waiting yet, and each batch opens a connection.
"""


class Epoch(NamedTuple):
    """The counters, the sync status and the tags with which one run of the node begins.

    The *epoch* is a fencing token: a number in the database that increases whenever a process
    starts to run the node. The journal checks it in every transaction, so a process that has been
    replaced can't write any more.
    """

    incarnation: int
    """This run's incarnation number, which is greater than the one saved by the last start."""
    epoch: int
    """The fencing token of this run. Processes with a lower epoch can no longer write."""
    sync_status: SyncStatus
    tags: TagTable
    """The tags that were set at run time."""


class Contents(NamedTuple):
    """Whether a database has members and entries, and which node has last run on it."""

    members: bool = False
    entries: bool = False
    node_id: str | None = None
    incarnation: int | None = None


def contents(*, alias: str = "default") -> Contents:
    """Return a summary of a database, which is empty if its file or its tables don't exist.

    The connection stays open.
    """
    with explaining_errors(alias):
        if "gossip_peer" not in table_names(alias):
            return Contents()
        with connections[alias].cursor() as cursor:
            # Use plain SQL, because the ORM is much slower. In development, this can run for every
            # read until the database has entries.
            cursor.execute(
                "SELECT EXISTS (SELECT 1 FROM gossip_peer), EXISTS (SELECT 1 FROM gossip_entry),"
                " (SELECT node_id FROM gossip_node), (SELECT incarnation FROM gossip_node)"
            )
            members, entries, *last_start = cursor.fetchone()
    return Contents(bool(members), bool(entries), *last_start)


def table_names(alias: str) -> set[str]:
    """Return the names of a database's tables, without creating a missing SQLite file.

    The connection stays open. Raises `django.db.Error`.
    """
    return set() if lacks_file(alias) else set(connections[alias].introspection.table_names())


def lacks_file(alias: str) -> bool:
    """Return True if the database uses SQLite and its file doesn't exist.

    Returns False if the file can't be checked, for example because permission is denied.
    """
    try:
        if connections[alias].vendor == "sqlite":
            Path(connections[alias].settings_dict["NAME"]).stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def restore_entries(
    batch: int = STARTUP_BATCH_SIZE, *, alias: str = "default"
) -> Iterator[tuple[Entry, ...]]:
    """Yield all intact entries at startup, in unordered batches, and quarantine damaged rows."""
    with _reading(alias), transaction.atomic(using=alias, durable=True):
        repair_index(alias)
    entries, last = _intact_after(None, batch, alias)
    while entries:
        yield tuple(entries)
        entries, last = _intact_after(last, batch, alias)
    with _reading(alias):
        note_repairs(alias)


def restore_hashes(*, alias: str = "default") -> Iterator[Restored]:
    """Yield the hashes of discarded tombstones at startup, oldest first.

    Signed tombstones are stored and returned in full instead of as hashes.
    """
    last = 0
    while True:
        with _reading(alias):
            found = hashes_after(alias, last)
        if found is None:
            return
        restored, last = found
        yield restored


def load_damaged(*, alias: str = "default") -> tuple[str, ...]:
    """Return the keys whose row was quarantined and hasn't been replaced since."""
    with _reading(alias):
        return tuple(damaged_keys(alias))


def load_entries(
    batch: int = BATCH_SIZE,
    *,
    size: int = BULK_BYTES,
    prefix: str = "",
    after: str = "",
    alias: str = "default",
) -> Iterator[tuple[Entry, ...]]:
    """Yield batches of the entries whose keys start with `prefix` and sort after `after`.

    The entries are ordered by key, include tombstones, and already have their hashes. A batch ends
    at `batch` entries or `size` bytes. Each batch is a separate query, which may run in a different
    thread.
    """
    while entries := _batch(prefix, after, batch, size, alias):
        yield entries
        after = entries[-1].key


def load_entry(key: str, *, alias: str = "default") -> Entry | None:
    """Return the entry of this key, which may be a tombstone. The connection stays open."""
    with explaining_errors(alias):
        return next((_entry(row, alias) for _, row in select_keys(alias, [key])), None)


def load_peers(*, alias: str = "default") -> tuple[PeerRecord, ...]:
    """Return all stored members, ordered by node id."""
    with _reading(alias):
        rows = PeerRow.objects.using(alias).order_by("node_id").values(*PEER_COLUMNS)
        return tuple(peer_from_row(row) for row in rows)


def load_history(*, alias: str = "default") -> tuple[Record, ...]:
    """Return the stored history records, oldest first."""
    with _reading(alias):
        rows = HistoryRow.objects.using(alias).order_by("number")
        return tuple(Record(*row) for row in rows.values_list(*Record.__struct_fields__))


def begin_epoch(
    node_id: str,
    wall: int,
    *,
    after_epoch: int = 0,
    cluster: str = "",
    configured_tags: Mapping[str, str] | None = None,
    alias: str = "default",
) -> Epoch:
    """Save a new epoch and incarnation, and return them. `wall` is the Unix time in milliseconds.

    The new epoch is also greater than `after_epoch`, which is the latest epoch that other processes
    have seen. The stored epoch may be lower than that if the database was restored from a backup.

    Once this returns, processes with an earlier epoch can no longer write. Call it before loading
    the entries, or you could miss the last writes of such a process.

    If the database was last used with another node ID or `cluster` name, this keeps the entries but
    deletes the stored members. The operator may just have renamed the node, but the database could
    also be a copy from another cluster, which this node must not join.
    """
    with _reading(alias), transaction.atomic(using=alias, durable=True):
        nodes = NodeRow.objects.using(alias)
        # If two processes start for the first time, one creates the row and the other waits.
        before, _ = nodes.select_for_update().get_or_create(
            pk=NodeRow.ONLY, defaults={"node_id": node_id, "incarnation": 0, "clock_floor": 0}
        )
        incarnation = max(wall, before.incarnation + 1)
        epoch = max(before.epoch, after_epoch) + 1
        nodes.filter(pk=NodeRow.ONLY).update(node_id=node_id, incarnation=incarnation, epoch=epoch)
        sync_status = begin_sync_status(alias, before, incarnation)
        renamed = replace_cluster(alias, cluster) or before.node_id != node_id
        tags = begin_tags(
            alias, before.incarnation, incarnation, configured_tags or {}, renamed=renamed
        )
        forgotten = PeerRow.objects.using(alias).all().delete()[0] if renamed else 0
        if forgotten:
            sync_status = replace(sync_status, forgot_members=True)
            write_sync_status(alias, sync_status)
    if forgotten:
        detail = (
            "The node discarded its saved list of members, because NODE_ID, identity.pem or"
            " GOSSIP_CLUSTER has changed since its last start. To rejoin a cluster, set"
            " GOSSIP_BOOTSTRAP_PEERS to the URL of one of its nodes."
        )
        log.warning("members_forgotten", count=forgotten, detail=detail)
    if before.node_id != node_id:
        detail = (
            "This database was last used by a node with a different ID. If you didn't intend that,"
            " check NODE_ID and GOSSIP_DATA_DIR, and whether identity.pem was replaced."
        )
        log.warning("node_id_changed", before=before.node_id, now=node_id, detail=detail)
    return Epoch(incarnation, epoch, sync_status, tags)


def _intact_after(
    last: LocatedRow | None, limit: int, alias: str
) -> tuple[list[Entry], LocatedRow | None]:
    """Return the next batch of intact entries and its last row, quarantining any damaged rows.

    At the end of the table, return an empty list and None.
    """
    with _reading(alias):
        while rows := select_after(alias, last, limit, checksums=True):
            with suppress(RowDamaged):
                return [restored_entry(row) for _, row in rows], rows[-1]
            # Select the rows again inside the transaction, because on PostgreSQL a row's location
            # is valid only within the transaction that read it.
            with transaction.atomic(using=alias, durable=True):
                quarantine(alias, select_after(alias, last, limit))
    return [], None


def _batch(prefix: str, after: str, most: int, size: int, alias: str) -> tuple[Entry, ...]:
    with _reading(alias):
        # SQLite seeks to only one of the two bounds, so make both as high as possible.
        clauses = "WHERE key >= %s AND key > %s ORDER BY key"
        rows = select_rows(alias, clauses, (max(prefix, after), after), most, size=size)
    # The rows are sorted by key and begin at `prefix`, so stop at the first key without it.
    wanted = takewhile(lambda placed: str(placed[1][0]).startswith(prefix), rows)
    return tuple(_entry(row, alias) for _, row in wanted)


def _entry(row: Row, alias: str) -> Entry:
    try:
        return entry_from_row(row)
    except RowDamaged as damage:
        raise database_error(
            alias,
            f"the row of key {key_of(row)!r} is damaged ({damage}). Restart the node, so that it"
            " downloads the key from its peers.",
        ) from damage


@contextmanager
def _reading(alias: str) -> Iterator[None]:
    try:
        yield
    except (DatabaseFailure, ValueError) as error:
        raise database_error(alias, error) from error
    finally:
        connections[alias].close()
