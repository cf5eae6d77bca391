"""What a start needs from the database: entries, members, history and a new `Epoch`.

Call these functions from a thread without an event loop. Unless they say otherwise, they close the
thread's connection. If the database cannot be read, they raise `ConfigurationError`, whose one line
names it. So does a damaged row of an entry, except in `restore_entries`.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from django.db import Error as DatabaseFailure
from django.db import connections, transaction
from msgspec.structs import replace

from gossip.core.events import Restored
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.steps import BULK_BYTES
from gossip.core.replica.sync_status import SyncStatus
from gossip.models import HistoryRow, NodeRow, PeerRow
from gossip.runtime.history import Record
from gossip.stores.damage import damaged_keys, note_repairs, quarantine, repair_index
from gossip.stores.errors import database_error, explaining_errors
from gossip.stores.integrity import Row, RowDamaged, entry_from_row, key_of
from gossip.stores.row_scan import LocatedRow, select_after, select_keys, select_rows
from gossip.stores.rows import PEER_COLUMNS, peer_from_row
from gossip.stores.sync_status import begin_sync_status, replace_cluster, write_sync_status
from gossip.stores.tombstone_hashes import hashes_after
from gossip.utils.log import get_logger

log = get_logger()

BATCH = 1_000
"""Most entries loaded at a time, so that the caller can pause in between."""
AT_START = 5_000
"""`BATCH` at a start. It is larger because no client waits, and each step opens a connection."""


class Epoch(NamedTuple):
    """What this run of the node begins with."""

    incarnation: int
    """Greater than at any earlier start."""
    epoch: int
    """Greater than at any earlier start; a process with a lower epoch can store nothing more."""
    sync_status: SyncStatus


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
            # Plain SQL, because each read on a laptop runs it, and the ORM is far slower.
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
    """Whether the database is a file that surely does not exist; False if we may not look."""
    try:
        if connections[alias].vendor == "sqlite":
            Path(connections[alias].settings_dict["NAME"]).stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def restore_entries(
    batch: int = AT_START, *, alias: str = "default"
) -> Iterator[tuple[Entry, ...]]:
    """Yield all intact entries in any order, and quarantine damaged rows. For a start."""
    with _reading(alias), transaction.atomic(using=alias, durable=True):
        repair_index(alias)
    entries, last = _intact_after(None, batch, alias)
    while entries:
        yield tuple(entries)
        entries, last = _intact_after(last, batch, alias)
    with _reading(alias):
        note_repairs(alias)


def restore_hashes(*, alias: str = "default") -> Iterator[Restored]:
    """Yield the hashes of dropped tombstones (signed ones whole), oldest first. For a start."""
    last = 0
    while True:
        with _reading(alias):
            found = hashes_after(alias, last)
        if found is None:
            return
        restored, last = found
        yield restored


def load_damaged(*, alias: str = "default") -> tuple[str, ...]:
    """Return the keys that have had no intact row since theirs was quarantined."""
    with _reading(alias):
        return tuple(damaged_keys(alias))


def load_entries(
    batch: int = BATCH,
    *,
    size: int = BULK_BYTES,
    prefix: str = "",
    after: str = "",
    alias: str = "default",
) -> Iterator[tuple[Entry, ...]]:
    """Yield the entries whose keys have this prefix and follow `after`, ordered by key.

    They have their hashes, and include tombstones. A step ends at `batch` entries or `size` bytes.
    Each is a separate query, and may run in a different thread.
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
    """Return the history of the last days, oldest first."""
    with _reading(alias):
        rows = HistoryRow.objects.using(alias).order_by("number")
        return tuple(Record(*row) for row in rows.values_list(*Record.__struct_fields__))


def begin_epoch(
    node_id: str,
    wall: int,
    *,
    after_epoch: int = 0,
    cluster: str = "",
    alias: str = "default",
) -> Epoch:
    """Store the next epoch and incarnation, and return them. `wall` is the time in milliseconds.

    The new epoch is greater than `after_epoch`, the latest that other processes have seen. The
    stored epoch may be lower than that if this database was restored from a backup.

    Once this returns, earlier epochs can store nothing more: load the entries afterwards.

    If another node id wrote the database, this node takes it over with all entries and logs that:
    an operator may rename a node. But it may also have a copy of another cluster's database. So
    under another id or `cluster` name it forgets the stored members, and keeps the entries.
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
        forgotten = PeerRow.objects.using(alias).all().delete()[0] if renamed else 0
        if forgotten:
            sync_status = replace(sync_status, forgot_members=True)
            write_sync_status(alias, sync_status)
    if forgotten:
        detail = (
            "NODE_ID, identity.pem or GOSSIP_CLUSTER has changed; only bootstrap peers are dialed"
        )
        log.warning("members_forgotten", count=forgotten, detail=detail)
    if before.node_id != node_id:
        log.warning("node_id_changed", before=before.node_id, now=node_id)
    return Epoch(incarnation, epoch, sync_status)


def _intact_after(
    last: LocatedRow | None, limit: int, alias: str
) -> tuple[list[Entry], LocatedRow | None]:
    """Return the next intact entries and the last of their rows; None at the end of the table."""
    with _reading(alias):
        while rows := select_after(alias, last, limit):
            with suppress(RowDamaged):
                return [entry_from_row(row) for _, row in rows], rows[-1]
            # Read again: on a server the location of a row is valid only within a transaction.
            with transaction.atomic(using=alias, durable=True):
                quarantine(alias, select_after(alias, last, limit))
    return [], None


def _batch(prefix: str, after: str, most: int, size: int, alias: str) -> tuple[Entry, ...]:
    with _reading(alias):
        clauses = "WHERE key >= %s AND key > %s ORDER BY key"
        rows = select_rows(alias, clauses, (prefix, after), most, size=size)
    # The keys are in order, so those with the prefix come first.
    wanted = takewhile(lambda placed: str(placed[1][0]).startswith(prefix), rows)
    return tuple(_entry(row, alias) for _, row in wanted)


def _entry(row: Row, alias: str) -> Entry:
    try:
        return entry_from_row(row)
    except RowDamaged as damage:
        raise database_error(
            alias,
            f"the row of key {key_of(row)!r} is damaged ({damage}); restart the node, which then"
            " fetches the key from its peers",
        ) from damage


@contextmanager
def _reading(alias: str) -> Iterator[None]:
    try:
        yield
    except (DatabaseFailure, ValueError) as error:
        raise database_error(alias, error) from error
    finally:
        connections[alias].close()
