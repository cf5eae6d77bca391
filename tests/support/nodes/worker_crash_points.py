"""A worker that kills or pauses itself at one step of a write, like a crash or a paused machine.

    python -m tests.support.nodes.worker_crash_points STEP SIGNAL NUMBER

runs `manage.py rungossip --no-web`, which sends itself the signal when it reaches this step for
the NUMBERth time:

    committed   the write is in the database, and not acknowledged
    writing     a transaction is open

The worker holds the database lock at `writing`, but not at `committed`.
"""

import os
import signal
import sys
import threading
from collections.abc import Callable
from typing import Any

import django

COMMITTED = "committed"
WRITING = "writing"


def main(step: str, number: signal.Signals, count: int) -> None:
    """Run a worker until it halts itself."""
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "gossipnode.settings")
    django.setup()
    from django.core.management import execute_from_command_line

    from gossip.stores import rows, transactions
    from gossip.stores.journal import DatabaseJournal

    left = count

    def halt() -> None:
        nonlocal left
        left -= 1
        if left == 0:
            # Signal this thread rather than the process. Another thread could handle a signal sent
            # to the process, and this thread would keep running until it did.
            signal.pthread_kill(threading.get_ident(), number)

    durable, upsert = DatabaseJournal._durable, rows.upsert_entries

    def within_transaction(alias: str, entries: Any) -> int:
        stored = upsert(alias, entries)
        if step == WRITING:
            halt()
        return stored

    def behind_commit(journal: DatabaseJournal, group: Any) -> None:
        if step == COMMITTED and group.writes:
            halt()
        durable(journal, group)

    _replace(transactions, "upsert_entries", within_transaction)
    _replace(DatabaseJournal, "_durable", behind_commit)
    execute_from_command_line(["manage.py", "rungossip", "--no-web"])


def _replace(owner: object, name: str, by: Callable[..., Any]) -> None:
    setattr(owner, name, by)


if __name__ == "__main__":
    main(sys.argv[1], signal.Signals[sys.argv[2]], int(sys.argv[3]))
