"""Commits batches on a node's core, and lists the changes that watchers receive."""

from gossip.core.machine.effects import Effect, NotifyWatchers
from gossip.core.machine.events import KeyWrite
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import Subject


def written(subject: Subject, *writes: KeyWrite | Entry) -> list[Effect]:
    request, effects = subject.begin_batch(*writes)
    return effects + subject.commit(request)


def shown(effects: list[Effect]) -> list[tuple[str, bytes | None]]:
    return [
        (each.entry.key, each.entry.raw) for each in effects if isinstance(each, NotifyWatchers)
    ]
