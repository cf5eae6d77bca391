"""Helpers for testing failure detection.

A node pings a silent member. If there is no reply, it asks other members, its helpers, to ping that
member too.
"""

from typing import Any

from gossip.core.machine.effects import Effect, NoticeKind
from gossip.core.peering.failure_detector import PERIOD_TIMER
from tests.support.core.core_harness import Subject, sent
from tests.support.core.frames import exchange

SUSPECTED = NoticeKind.PEER_SUSPECTED
NAMES = "abcde"
"""The peers of the node that `helped` returns, on links 1 to 5."""
OTHERS = {name: link for link, name in enumerate(NAMES, 1) if name != "a"}
"""The link number of each peer except `a`, which is the silent one."""


def probing(*names: str, **changes: Any) -> Subject:
    """A node that probes these peers, which are on links 1, 2, …"""
    subject = Subject(
        **{
            "probe_interval": 1.0,
            "heartbeat_interval": 1e5,
            "suspicion_timeout": 1e6,
            "interval": 1e6,
        }
        | changes
    )
    for link, name in enumerate(names, 1):
        subject.joined(link, name)
    return subject


def idle(*names: str) -> Subject:
    """A node with these peers that starts no probe by itself."""
    subject = probing(*names)
    del subject.timers[PERIOD_TIMER]
    # Let the node send each peer the membership entries of the others.
    subject.wait(0.05)
    return subject


def until(subject: Subject, kind: str, link: int, within: float = 30.0) -> dict[str, Any]:
    """Advance the clock until the node sends a `kind` message on `link`, and return its data.

    Messages with a `target`, which belong to indirect pings, are skipped.
    """
    end = subject.monotonic + within
    while subject.monotonic < end:
        for frame in sent(subject.wait(0.01), link):
            asks = isinstance(frame["data"], dict) and frame["data"].get("x") == kind
            if asks and "target" not in frame["data"]:
                data: dict[str, Any] = frame["data"]
                return data
    raise AssertionError(f"no {kind} within {within} s")


def spoken(subject: Subject, seconds: float, **links: int) -> list[Effect]:
    """Advance the clock while these peers send a message every tenth of a second."""
    effects: list[Effect] = []
    for _ in range(round(seconds * 10)):
        for peer, link in links.items():
            effects += subject.receive(link, exchange(peer, "round", timestamp=subject.wall))
        effects += subject.wait(0.1)
    return effects


def doubt(subject: Subject) -> int:
    return subject.node.overview(subject.now).self_doubt


def helpers(effects: list[Effect]) -> set[int]:
    """The links of the members that are asked to ping another one."""
    return {
        link
        for link in range(1, 20)
        for frame in sent(effects, link)
        if isinstance(frame["data"], dict) and frame["data"].get("target")
    }


def helped(**changes: Any) -> Subject:
    """Return a node that has just asked other members to ping the silent peer `a` for it."""
    subject = probing(*NAMES, **changes)
    for _ in range(400):
        if helpers(spoken(subject, 0.1, **OTHERS)):
            return subject
    raise AssertionError("nobody was asked to help")
