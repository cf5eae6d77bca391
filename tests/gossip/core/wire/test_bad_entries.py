"""An invalid entry from a legacy node is dropped without affecting the other entries."""

from collections.abc import Callable

import pytest

from tests.support.core.core_harness import Subject, closed
from tests.support.core.legacy_state import answer

GOOD = (
    b'"before":{"value":"\xc3\xa9 \\ud83d\\ude00","version":5,"timestamp":5}',
    b'"after":{"value":1,"version":5}',
)

BAD = {
    "half a surrogate pair": rb'"bad":{"value":{"text":"cut \ud83d"},"version":5,"timestamp":5}',
    "the other half": rb'"bad":{"value":["\udE00 cut",{"a":"]}"}],"version":5}',
    "half a pair in a name": rb'"bad":{"value":{"\ud83d":1},"version":5}',
    "half a pair in the key": rb'"\ud83d":{"value":1,"version":5}',
    "deep": b'"bad":{"value":' + b"[" * 40 + b"]" * 40 + b',"version":5}',
    "deeper than a parser goes": b'"bad":{"value":'
    + b'{"a":[' * 3_000
    + b"]}" * 3_000
    + b',"version":5}',
    "large": b'"bad":{"value":"%b","version":5}' % (b"x" * 200_000),
    "a number out of range": b'"bad":{"value":[1e999],"version":5}',
    "a number of many digits": b'"bad":{"value":1%b,"version":5}' % (b"0" * 5_000),
    "a version out of range": b'"bad":{"value":1,"version":9007199254740993}',
    "a version that is text": b'"bad":{"value":1,"version":"5"}',
    "a version that is infinite": b'"bad":{"value":1,"version":null}',
    "a long key": b'"%b":{"value":1,"version":5}' % (b"k" * 513),
    "no key": b'"":{"value":1,"version":5}',
}


def _entries(members: tuple[bytes, ...]) -> bytes:
    """Convert `"key":{…}` pairs to the array of entries in a `sync` frame."""
    keys = (member.split(b":", 1) for member in members)
    return b"[%b]" % b",".join(b'{"key":%b,%b' % (key, rest[1:]) for key, rest in keys)


def _frame(kind: bytes, data: bytes, number: int = 0) -> bytes:
    head = b'{"type":"%b","from":"p","data":' % kind
    return head + data + b',"timestamp":5,"ttl":0,"messageId":"%d","version":3}' % number


def by_sync(subject: Subject, *members: bytes) -> None:
    assert closed(subject.receive(1, _frame(b"sync", _entries(members)))) == {}


def by_long_sync(subject: Subject, *members: bytes) -> None:
    filler = (b'"filler":{"value":"%b","version":5}' % (b"x" * 100_000),) * 3
    by_sync(subject, *members, *filler)


def by_gossip(subject: Subject, *members: bytes) -> None:
    for number, member in enumerate(members):
        entry = _entries((member,))[1:-1]
        # Pass the frame as a string, like a WebSocket text message.
        assert closed(subject.receive(1, _frame(b"gossip", entry, number).decode())) == {}


def by_fetch(subject: Subject, *members: bytes) -> None:
    subject.wait(2.0)
    state = b'{"success":true,"state":{"nodeId":"p","version":3,"dataCount":3,"data":{%b}}}'
    answer(subject, state % b",".join(members))


@pytest.mark.parametrize("send", [by_sync, by_long_sync, by_gossip, by_fetch])
@pytest.mark.parametrize("bad", BAD.values(), ids=BAD.keys())
def test_invalid_entry_is_counted_and_other_entries_are_applied(
    bad: bytes, send: Callable[..., None]
) -> None:
    subject = Subject()
    subject.legacy(1, "p")
    send(subject, GOOD[0], bad, GOOD[1])
    held = {entry.key: entry.raw for entry in subject.node.entries()}
    held.pop("filler", None)
    assert held == {"before": '"é \U0001f600"'.encode(), "after": b"1"}
    assert subject.refused.total() == 1


def test_duplicate_key_in_fetched_legacy_state_keeps_later_entry() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    by_fetch(subject, b'"k":{"value":1,"version":5}', b'"k":{"value":2,"version":6}')
    assert subject.value("k") == b"2"
