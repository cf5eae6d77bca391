"""Reloads the admission rules when an operator changes their files while the node runs."""

import asyncio
from collections.abc import Callable
from typing import Final, Protocol

from gossip.core.members.admission_rules import Rules
from gossip.runtime.tasks import in_thread

RELOAD_INTERVAL: Final = 2.0
"""Seconds between two polls of the files. A change applies when the second poll finds it too."""


class RulesFiles(Protocol):
    """The files with the admission rules (`gossip.conf.admission_files`)."""

    @property
    def problems(self) -> tuple[str, ...]:
        """Why the present content of a file is not used."""

    def poll(self) -> Rules | None:
        """Return new rules if a file has changed. Blocks as long as the disk does."""


_process_problems: dict[Callable[[], tuple[str, ...]], None] = {}


def register_problems(problems: Callable[[], tuple[str, ...]]) -> None:
    """Add to the health report problems that this process finds, as in a file that it reads."""
    _process_problems[problems] = None


def unregister_problems(problems: Callable[[], tuple[str, ...]]) -> None:
    """Undo `register_problems`."""
    del _process_problems[problems]


def process_problems() -> tuple[str, ...]:
    """Return what the functions given to `register_problems` return now. Thread-safe."""
    return tuple(problem for problems in _process_problems.copy() for problem in problems())


async def reload_rules(files: RulesFiles, changed: Callable[[Rules], None]) -> None:
    """Poll the files, and call `changed` with new rules, until cancelled."""
    while True:
        await asyncio.sleep(RELOAD_INTERVAL)
        if (rules := await in_thread(files.poll)) is not None:
            changed(rules)
