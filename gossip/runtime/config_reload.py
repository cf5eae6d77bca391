"""Reloads the admission rules when an operator changes their files while the node runs."""

import asyncio
from collections.abc import Callable
from typing import Final, Protocol

from gossip.core.trust.admission_rules import Rules
from gossip.runtime.tasks import in_thread

RELOAD_INTERVAL: Final = 2.0
"""Seconds between polls of the files. A change is applied once two polls in a row have seen it."""


class RulesFiles(Protocol):
    """The files with the admission rules (`gossip.conf.admission_files`)."""

    @property
    def problems(self) -> tuple[str, ...]:
        """Messages that explain why the current content of a file is being ignored."""

    def poll(self) -> Rules | None:
        """Return new rules if this poll loaded a valid change, or else None. Does blocking I/O."""


async def reload_rules(files: RulesFiles, changed: Callable[[Rules], None]) -> None:
    """Poll the files, and call `changed` with new rules, until cancelled."""
    while True:
        await asyncio.sleep(RELOAD_INTERVAL)
        if (rules := await in_thread(files.poll)) is not None:
            changed(rules)
