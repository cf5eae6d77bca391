"""Makes writes that wait for copies on a node's core, and answers in place of its peers."""

from collections.abc import Iterable
from typing import Any

from gossip.core.machine.effects import Commit, Effect, Reply
from gossip.core.machine.events import Copies, KeyWrite, RequestId
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import Subject, replies, sent
from tests.support.core.frames import Frame, exchange

ONE = KeyWrite("k", b"1")


def cluster(size: int = 2, **changes: Any) -> Subject:
    """Return a node with peers a, b, … on connections 1, 2, …."""
    subject = Subject(**changes)
    for link, peer in enumerate("abcdef"[:size], 1):
        subject.joined(link, peer)
    subject.wait(0.1)
    return subject


def ask(subject: Subject, copies: Copies, *writes: KeyWrite | Entry) -> list[Effect]:
    return subject.begin_batch(*(writes or (ONE,)), copies=copies)[1]


def requests(effects: Iterable[Effect]) -> list[RequestId]:
    return [effect.request for effect in effects if isinstance(effect, Commit)]


def write(subject: Subject, copies: Copies, *writes: KeyWrite | Entry) -> list[Effect]:
    """Ask for a write, and commit it."""
    [request] = requests(ask(subject, copies, *writes))
    return subject.commit(request)


def said(effects: Iterable[Effect], link: int, kind: str) -> list[Frame]:
    exchanges = (frame["data"] for frame in sent(effects, link))
    return [data for data in exchanges if isinstance(data, dict) and data.get("x") == kind]


def kept_keys(effects: Iterable[Effect], link: int) -> list[str]:
    return [each["key"] for keep in said(effects, link, "keep") for each in keep["entries"]]


def answer(subject: Subject, link: int, asked: list[Effect], *, stored: bool = True) -> list[Reply]:
    """Answer all `keep` frames of this link."""
    answers = [
        exchange("", "kept", n=keep["n"], stored=stored) for keep in said(asked, link, "keep")
    ]
    assert answers
    return replies(effect for frame in answers for effect in subject.receive(link, frame))
