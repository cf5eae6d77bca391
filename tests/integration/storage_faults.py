"""Ways to make the storage of a real node full, damaged or locked."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from tests.support.nodes.node_process import NodeProcess

SMALL = {"GOSSIP_MAX_STATE_BYTES": "100000"}


def damage(node: NodeProcess, key: str) -> None:
    """Write a key, corrupt its value in the database, and restart the node."""
    node.client.set(key, "sound")
    assert node.stop() == 0, node.tail()
    with closing(sqlite3.connect(node.data_dir / "gossip.sqlite3")) as database, database:
        database.execute("""UPDATE gossip_entry SET value = '"round"' WHERE key = ?""", (key,))
    node.bring_up()


@contextmanager
def locked(node: NodeProcess) -> Iterator[None]:
    """Hold an exclusive lock on the node's database from outside the node's process."""
    with closing(sqlite3.connect(_database(node), isolation_level=None)) as other:
        other.execute("BEGIN EXCLUSIVE")
        yield


def _database(node: NodeProcess) -> Path:
    return node.data_dir / "gossip.sqlite3"
