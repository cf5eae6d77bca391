"""Whether this process has the store of the worker that Redis names, which may be another node's.

Names do not tell: containers have different files at one path, and a server has several addresses.
But a worker writes its id and incarnation into its store before it publishes them, so a process
with the same store finds them there.
"""

import socket
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path

from gossip.conf import NodeSettings
from gossip.rpc.database_reads import StoredEntries
from gossip.rpc.server import Store, local_address
from gossip.runtime.ports import Unavailable
from gossip.runtime.tasks import in_thread
from gossip.stores.location import database_name


class Match(Enum):
    """What the database of this process is to the worker's."""

    SAME = auto()
    OTHER = auto()
    UNUSED = auto()
    """No node has ever run on it."""
    UNKNOWN = auto()
    """It does not respond."""


def describe(settings: NodeSettings, node_id: str, incarnation: int) -> Store:
    """Return what a worker publishes about its store."""
    name = database_name(settings.database_alias)
    return Store(node_id, incarnation, socket.gethostname(), str(settings.data_dir), name)


def is_nearby(theirs: Store) -> bool:
    """Whether the worker's paths are valid here: it is on no other machine, and in no container."""
    return theirs.host == socket.gethostname() and local_address(Path(theirs.data_dir)) is not None


async def compare(theirs: Store, alias: str, stored: StoredEntries) -> Match:
    """Compare the worker's store with the database `alias`, which `stored` reads."""
    name, nearby = database_name(alias), is_nearby(theirs)
    if nearby and name == theirs.database:
        return Match.SAME
    try:
        if (ours := await stored.contents()).incarnation is None:
            return Match.UNUSED
    except Unavailable:
        return Match.UNKNOWN
    with suppress(OSError):
        # A copy that was made while the worker ran has its incarnation too.
        if nearby and not await in_thread(lambda: Path(name).samefile(theirs.database)):
            return Match.OTHER
    # A later incarnation is that of a standby which is taking over.
    same = ours.node_id == theirs.node_id and ours.incarnation >= theirs.incarnation
    return Match.SAME if same else Match.OTHER


def advice(settings: NodeSettings) -> str:
    """Return the fault and its cure. Clients may get this text, so it names no path."""
    return (
        f"the worker with GOSSIP_REDIS_PREFIX={settings.redis_prefix!r} has another database than"
        " this process: give each node its own prefix, or give the processes of one node the same"
        " GOSSIP_DATA_DIR or PostgreSQL database"
    )
