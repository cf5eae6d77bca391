"""Follows files that an operator may change while the node runs."""

import asyncio
from collections.abc import Callable
from typing import Final, Protocol

from gossip.core.members.admission_rules import Rules
from gossip.runtime.tasks import in_thread

RELOAD_INTERVAL: Final = 2.0
"""Seconds between two looks at the files. A change counts when the second look finds it too."""


class RulesFiles(Protocol):
    """The files that say who may take part (`gossip.stores.admission_files`)."""

    @property
    def problems(self) -> tuple[str, ...]:
        """Why the present content of a file is not used."""

    def poll(self) -> Rules | None:
        """Return new rules if a file has changed. Blocks as long as the disk does."""


_of_the_process: Callable[[], tuple[str, ...]] = tuple


def register_problems(problems: Callable[[], tuple[str, ...]]) -> None:
    """Make health name the problems of a file that each process reads for itself."""
    global _of_the_process  # noqa: PLW0603
    _of_the_process = problems


def process_problems() -> tuple[str, ...]:
    """Return what the function given to `register_problems` returns now."""
    return _of_the_process()


async def reload_rules(files: RulesFiles, changed: Callable[[Rules], None]) -> None:
    """Look at the files, and report changes, until cancelled."""
    while True:
        await asyncio.sleep(RELOAD_INTERVAL)
        if (rules := await in_thread(files.poll)) is not None:
            changed(rules)
