"""Measures the memory and startup time that the hashes of a million deleted keys add."""

import os
import sqlite3
from contextlib import closing
from statistics import median
from zlib import crc32

from gossip.core.limits import Limits
from gossip.core.replica.tombstone_hashes import RECORD_BYTES
from gossip.stores.location import SQLITE_FILE
from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.nodes import PATIENCE, settle, single, start
from tests.support.nodes.node_process import NodeProcess

HASHES = Limits().tombstone_hashes
BLOCK = 1_000
STARTS = 3


def hashes() -> Values:
    """Restart a node before and after adding the hashes, and return the differences."""
    with single() as node:
        before = _restarts(node)
        blocks = (os.urandom(BLOCK * RECORD_BYTES) for _ in range(HASHES // BLOCK))
        with closing(sqlite3.connect(node.data_dir / SQLITE_FILE)) as database, database:
            database.executemany(
                "INSERT INTO gossip_hash_block (signed, checksum, content) VALUES (0, ?, ?)",
                ((crc32(block), block) for block in blocks),
            )
        after = _restarts(node)
    return {name: after[name] - before[name] for name in after}


def _restarts(node: NodeProcess) -> Values:
    seconds, memory = [], []
    for _ in range(STARTS):
        node.stop(PATIENCE)
        seconds.append(start(node))
        settle(node)
        memory.append(node.resident())
    return {"start": median(seconds), "memory": median(memory)}


CASE = Case(
    "A million deleted keys",
    "Long after a key is deleted, a node still keeps a hash of the key,"
    " so that an outdated peer can't bring the key back. This benchmark compares an empty node"
    f" before and after {HASHES:,} random hashes are added to its database.",
    hashes,
    {
        "memory": Figure(
            "Additional memory",
            Unit.MEGABYTES,
            f"Increase in resident memory. Median of {STARTS} restarts.",
        ),
        "start": Figure(
            "Additional time to restart",
            Unit.SECONDS,
            f"Increase in the time until the node is ready. Median of {STARTS} restarts.",
        ),
    },
)
