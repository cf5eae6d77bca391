"""A node that a soak test freezes or kills, or whose disk or clock it spoils."""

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

from tests.support.clock import LIBRARY, Clock
from tests.support.process import Launch, NodeProcess

FULL = 16_384
"""The size limit of files on a full disk in bytes: less than a database, so no commit succeeds."""


class Condition(Enum):
    """What clients can expect of a node."""

    UP = "up"
    FULL = "full"
    """The node answers, but refuses writes."""
    AWAY = "away"
    """The node is down, starting or frozen."""


class SoakNode(NodeProcess):
    """A node behind a proxy.

    Its output goes through a pipe, because the size limit of a full disk would apply to its log.
    """

    def __init__(self, index: int, port: int, directory: Path, launch: Launch) -> None:
        super().__init__(port, directory / f"node-{index}", launch=launch)
        self.index = index
        self.name = f"soak-{index}"
        self._clock = directory / f"node-{index}.clock"
        self.condition = Condition.AWAY
        self.life = 0
        """The number of times that it was started or resumed."""

    def add_settings(self, settings: Mapping[str, str]) -> None:
        """Add variables to its environment."""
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
        """Limit the size of its files to `FULL` during the block; writes beyond that fail."""
        soft, hard = resource.prlimit(self.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(self.pid, resource.RLIMIT_FSIZE, (FULL, hard))
        self.condition = Condition.FULL
        try:
            yield
        finally:
            resource.prlimit(self.pid, resource.RLIMIT_FSIZE, (soft, hard))
            self.condition = Condition.UP

    def use_own_clock(self) -> None:
        """Let `set_clock` work from the next start on, if libfaketime is installed."""
        if LIBRARY is not None:
            self.set_clock(0)
            self.add_settings(Clock(self._clock).settings)

    def set_clock(self, ahead: int) -> None:
        """Set its wall clock so many seconds ahead. That takes effect within a second."""
        # By a rename, or the node might read an empty file.
        written = self._clock.with_suffix(".new")
        written.write_text(f"{ahead:+}\n")
        written.replace(self._clock)

    def flip_a_bit(self, rng: Random) -> str:
        """Damage a random value in the database of the node, which has ended; return its key."""
        with closing(sqlite3.connect(self.data_dir / "gossip.sqlite3")) as connection, connection:
            rows = connection.execute("SELECT key, value FROM gossip_entry WHERE value LIKE '%x%'")
            key, value = rng.choice(sorted(rows))
            damaged = value.replace("x", "y", 1)
            connection.execute("UPDATE gossip_entry SET value = ? WHERE key = ?", (damaged, key))
        return str(key)

    def on_disk(self) -> dict[str, int]:
        """The version of every key in its database."""
        database = f"file:{self.data_dir}/gossip.sqlite3?mode=ro"
        with closing(sqlite3.connect(database, uri=True, timeout=10)) as connection:
            return dict(connection.execute("SELECT key, version FROM gossip_entry"))
