"""A node process that the soak test can freeze or kill, or give a faulty disk or clock."""

import os
import resource
import sqlite3
import threading
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from enum import Enum
from pathlib import Path
from random import Random
from typing import BinaryIO

from tests.support.nodes.faketime import LIBRARY, Clock
from tests.support.nodes.node_process import Launch, NodeProcess

FULL = 16_384
"""The file size limit, in bytes, that simulates a full disk.

It is smaller than any database, so every commit fails.
"""


class Condition(Enum):
    """What clients can expect of a node."""

    UP = "up"
    FULL = "full"
    """The node answers, but refuses writes."""
    AWAY = "away"
    """The node is down, starting or frozen."""


class SoakNode(NodeProcess):
    """A node process with methods for injecting faults. Peers reach it through a proxy.

    Its output goes through a pipe, because the file size limit that simulates a full disk would
    otherwise apply to its log too.
    """

    def __init__(self, index: int, port: int, directory: Path, launch: Launch) -> None:
        super().__init__(port, directory / f"node-{index}", launch=launch)
        self.index = index
        self.name = f"soak-{index}"
        self._clock = directory / f"node-{index}.clock"
        self.condition = Condition.AWAY
        self.life = 0
        """How many times the node has been restarted or resumed."""

    def add_settings(self, settings: Mapping[str, str]) -> None:
        """Add environment variables for the node's process."""
        self.settings.update(settings)

    def open_output(self) -> BinaryIO:
        reading, writing = os.pipe()
        copier = threading.Thread(target=self._copy, args=(reading,), daemon=True)
        copier.start()
        return os.fdopen(writing, "wb")

    def _copy(self, reading: int) -> None:
        with os.fdopen(reading, "rb", buffering=0) as source, self.output.open("ab") as log:
            while text := source.read(65_536):
                log.write(text)
                log.flush()

    @contextmanager
    def away(self) -> Iterator[None]:
        """Mark the node as away during the block, and as up afterwards."""
        self.condition = Condition.AWAY
        yield
        self.life += 1
        self.condition = Condition.UP

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Pause the process during the block (SIGSTOP)."""
        with self.away():
            try:
                self.pause()
                yield
            finally:
                self.resume()

    @contextmanager
    def full_disk(self) -> Iterator[None]:
        """Simulate a full disk during the block, by limiting the process's file size to `FULL`."""
        soft, hard = resource.prlimit(self.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(self.pid, resource.RLIMIT_FSIZE, (FULL, hard))
        self.condition = Condition.FULL
        try:
            yield
        finally:
            resource.prlimit(self.pid, resource.RLIMIT_FSIZE, (soft, hard))
            self.condition = Condition.UP

    def use_own_clock(self) -> None:
        """Enable `set_clock` from the node's next start, if libfaketime is installed."""
        if LIBRARY is not None:
            self.set_clock(0)
            self.add_settings(Clock(self._clock).settings)

    def set_clock(self, ahead: int) -> None:
        """Set the node's clock `ahead` seconds ahead of real time. This takes up to a second."""
        # Replace the file atomically, so that the node never reads an empty file.
        written = self._clock.with_suffix(".new")
        written.write_text(f"{ahead:+}\n")
        written.replace(self._clock)

    def flip_a_bit(self, rng: Random) -> str:
        """Corrupt a random value in the stopped node's database, and return its key."""
        with closing(sqlite3.connect(self.data_dir / "gossip.sqlite3")) as connection, connection:
            rows = connection.execute("SELECT key, value FROM gossip_entry WHERE value LIKE '%x%'")
            key, value = rng.choice(sorted(rows))
            damaged = value.replace("x", "y", 1)
            connection.execute("UPDATE gossip_entry SET value = ? WHERE key = ?", (damaged, key))
        return str(key)

    def on_disk(self) -> dict[str, int]:
        """Return the version of every key in the node's database."""
        database = f"file:{self.data_dir}/gossip.sqlite3?mode=ro"
        with closing(sqlite3.connect(database, uri=True, timeout=10)) as connection:
            return dict(connection.execute("SELECT key, version FROM gossip_entry"))
