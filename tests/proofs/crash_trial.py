"""Kills a real node at random times, during startup and writes, and checks for lost data."""

import sqlite3
import threading
import time
from contextlib import closing, suppress
from pathlib import Path
from random import Random

from tests.support.clients.acknowledged_writes import Ledger
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import SERVERS, NodeProcess

KILLS = 3
"""The number of kills in one trial."""
STARTING = 0.25
"""The fraction of kills that happen during startup."""
START = 0.6
"""A kill during startup happens within this many seconds, which is about how long startup takes."""
SERVE = 0.5
"""A kill during writes happens within this many seconds after the writes begin."""
WRITERS = 4
KEYS = 40
DELETES = 0.15
SIZES = (10, 100, 1_000, 20_000)


class Trial:
    """Repeatedly starts and kills one node, whose data is in the given directory.

    The seed determines the server, the kills and the writes, but not the timing of real processes.
    """

    def __init__(self, directory: Path, seed: int) -> None:
        port = free_port()
        self._seed = seed
        self._rng = Random(f"crash {seed}")
        self._ledger = Ledger()
        self.node = NodeProcess(port, directory / "node", launch=SERVERS[seed % len(SERVERS)])
        # Let the node create its own tables, so that some kills interrupt the migrations.
        self.node.migrates = True

    @property
    def acknowledged(self) -> int:
        """The number of writes that were acknowledged so far."""
        return self._ledger.acknowledged

    def run(self) -> list[str]:
        """Run the trial; return all failures. Raises `RuntimeError` if a start fails."""
        wrong: list[str] = []
        try:
            for kill in range(KILLS):
                self.node.start()
                if self._rng.random() < STARTING:
                    time.sleep(self._rng.uniform(0, START))
                    self.node.kill()
                    continue
                self.node.wait_ready()
                wrong += self._ledger.lost(self.node.client.state())
                self._write_until_killed(kill)
            self.node.bring_up()
            wrong += self._ledger.lost(self.node.client.state()) + self._ledger.odd
            if code := self.node.stop():
                wrong.append(f"it stopped with exit code {code}")
        finally:
            if self.node.is_running:
                self.node.kill()
        return [*wrong, *self._damage()]

    def _write_until_killed(self, kill: int) -> None:
        writers = [
            threading.Thread(target=self._write, args=(Random(f"{self._seed} {kill} {number}"),))
            for number in range(WRITERS)
        ]
        for writer in writers:
            writer.start()
        time.sleep(self._rng.uniform(0, SERVE))
        self.node.kill()
        for writer in writers:
            writer.join()

    def _write(self, rng: Random) -> None:
        with suppress(OSError):
            while True:
                value = None if rng.random() < DELETES else [rng.random(), "x" * rng.choice(SIZES)]
                self._ledger.write(self.node.client, f"crash/{rng.randrange(KEYS)}", value)

    def _damage(self) -> list[str]:
        with closing(sqlite3.connect(self.node.data_dir / "gossip.sqlite3")) as connection:
            found = connection.execute("PRAGMA integrity_check").fetchall()
        return [] if found == [("ok",)] else [f"the database is damaged: {found}"]
