"""Helpers for the state that a node fetches from legacy nodes over HTTP."""

import json
from collections.abc import Iterable
from typing import Any

from gossip.core.machine.effects import Effect, Fetch
from gossip.core.machine.events import Fetched
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import Subject
from tests.support.core.frames import Frame, heartbeat

STATE = "http://p.example:3001/gossip/state"


def fetches(effects: Iterable[Effect]) -> list[str]:
    """The URLs that the node wants to fetch."""
    return [effect.url for effect in effects if isinstance(effect, Fetch)]


def state(*entries: Entry, count: int = 0, node_id: object = "p") -> bytes:
    """The answer to `GET /gossip/state`."""
    data = {}
    for entry in entries:
        data[entry.key] = {"version": entry.version, "timestamp": entry.version}
        if entry.raw is not None:
            data[entry.key]["value"] = json.loads(entry.raw)
    answer = {"nodeId": node_id, "version": count, "dataCount": len(data), "data": data}
    return json.dumps({"success": True, "state": answer}).encode()


def answer(subject: Subject, body: bytes | None, *, url: str = STATE) -> list[Effect]:
    """Deliver the answer to a fetch."""
    return subject.handle(Fetched(url, body))


def counting(count: int, sender: str = "p") -> Frame:
    """Return a legacy node's heartbeat, reporting that it has applied `count` updates."""
    return heartbeat(sender, ttl=1) | {"version": count}


def keys(number: int, prefix: str = "k") -> list[Entry]:
    return [Entry(f"{prefix}{index}", 1, b"1") for index in range(number)]


def alive(subject: Subject, seconds: int, count: int, link: int = 1) -> list[Effect]:
    """Advance the clock while the legacy node sends a heartbeat every five seconds."""
    effects: list[Effect] = []
    for _ in range(0, seconds, 5):
        effects += subject.receive(link, counting(count))
        effects += subject.wait(5.0)
    return effects


def known(count: int = 1, *entries: Entry, **changes: Any) -> Subject:
    """Return a node that has downloaded the data of its legacy peer "p", which is on link 1."""
    subject = Subject(**changes)
    subject.legacy(1, "p")
    subject.receive(1, counting(count))
    subject.wait(2.0)
    answer(subject, state(*(entries or keys(1, "known")), count=count))
    return subject
