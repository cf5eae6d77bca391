"""Kill this process at one step of the journal, and print the writes acknowledged until then.

    python -m tests.gossip.stores.crashing STEP

runs five transactions, each with every change that a transaction can have, and kills itself at this
step of the third. Each line of standard output is a key whose write was acknowledged.
"""

import asyncio
import os
import signal
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

import django
from django.db import transaction

DIES_IN = 3
WRITES = 5
STEPS = ("before the commit", "behind the commit", "behind the answer")


def main(step: str) -> None:
    """Write until the process is killed."""
    django.setup()
    from django.conf import settings

    from gossip.stores import journal
    from gossip.stores.files import prepare_directory
    from gossip.stores.loading import begin_epoch
    from gossip.stores.migrating import prepare_database

    prepare_directory(settings.GOSSIP.data_dir)
    prepare_database()
    life = begin_epoch("me", 1)
    reach = _Reach(step)
    reach.replace_transaction()
    asyncio.run(_write(partial(journal.DatabaseJournal, epoch=life.epoch), reach))


class _Reach:
    """Counts the transactions, and kills the process at the chosen step."""

    def __init__(self, step: str) -> None:
        self._step = step
        self._transactions = 0

    def begin(self) -> None:
        """Report that a transaction begins."""
        self._transactions += 1

    def at(self, step: str) -> None:
        """Report that a step is reached; kill the process if it is the chosen one."""
        if step == self._step and self._transactions == DIES_IN:
            os.kill(os.getpid(), signal.SIGKILL)

    def replace_transaction(self) -> None:
        """Wrap the journal's transaction so that it reports the steps around a commit."""
        atomic, reach = transaction.atomic, self

        class Stepped:
            def __init__(self, inner: Any) -> None:
                self._inner = inner

            def __enter__(self) -> None:
                reach.begin()
                self._inner.__enter__()

            def __exit__(self, *error: object) -> None:
                reach.at("before the commit")
                self._inner.__exit__(*error)
                reach.at("behind the commit")

        def stepped(*args: Any, **options: Any) -> Any:
            inner = atomic(*args, **options)
            # Wrap only the journal's outer transaction, which has `durable=True`, and not Django's
            # nested ones.
            return Stepped(inner) if options.get("durable") else inner

        transaction.atomic = stepped


async def _write(make: Callable[..., Any], reach: _Reach) -> None:
    from gossip.core.machine.events import RequestId
    from gossip.core.members.record import PeerRecord
    from gossip.core.replica.entries import Entry

    answered = asyncio.Event()

    def committed(requests: tuple[RequestId, ...]) -> None:
        for request in requests:
            print(f"mine-{request}", flush=True)
        reach.at("behind the answer")
        answered.set()

    journal = make(committed, lambda _requests, _detail: os._exit(1))
    for number in range(1, WRITES + 1):
        answered.clear()
        # Hold the journal's lock, so that all these changes go into one transaction.
        with journal._changed:
            journal.store_entry(Entry(f"learned-{number}", number, b"1"))
            journal.store_entry(Entry(f"gone-{number}", number, None))
            journal.forget_entry(Entry(f"gone-{number - 1}", number - 1, None))
            journal.store_peer(PeerRecord(node_id=f"peer-{number}"))
            journal.forget_peer(f"peer-{number - 1}")
            journal.commit(RequestId(number), Entry(f"mine-{number}", number, b"1"))
        await answered.wait()
    await journal.close()


if __name__ == "__main__":
    main(sys.argv[1])
