"""Duplicate messages, and messages of legacy nodes about other nodes."""

from typing import Any

import pytest

from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import (
    ME,
    Subject,
    sent,
)
from tests.support.core.frames import Frame, exchange, heartbeat, legacy_join, names, sync


def mesh(**changes: Any) -> Subject:
    """A node with two legacy peers, a on link 1 and b on link 2."""
    subject = Subject(**changes)
    subject.legacy(1, "a")
    subject.legacy(2, "b")
    return subject


# Duplicates


def test_duplicate_message_is_processed_once_across_connections() -> None:
    subject = mesh()
    frame = heartbeat("a")
    subject.receive(1, frame)
    subject.receive(1, frame)
    subject.receive(2, frame)
    assert subject.node.members()[0].heartbeat_count == 1
    assert subject.node.stats.duplicates >= 1


def test_invalid_message_id_is_not_recorded_for_deduplication() -> None:
    subject = mesh()
    frame = sync("a", Entry("k", 1, b"1"))
    subject.receive(1, frame | {"data": "no array"})
    subject.receive(1, frame | {"type": "unknown"})
    subject.receive(1, legacy_join("x", gossipEndpoint=5) | {"messageId": frame["messageId"]})
    subject.receive(1, frame)
    assert subject.value("k") == b"1"


def test_full_deduplication_history_evicts_oldest_message_id() -> None:
    subject = mesh(max_message_history=10)
    first = sync("a")
    subject.receive(1, first)
    for _ in range(9):
        subject.receive(1, heartbeat("a"))
    subject.receive(1, first)
    assert subject.node.stats.duplicates == 1
    subject.receive(1, heartbeat("a"))
    subject.receive(1, first)
    assert subject.node.stats.duplicates == 1


# Messages about other nodes


@pytest.mark.parametrize(
    "frame",
    [
        legacy_join("x", ttl=3),
        legacy_join(ME, ttl=3, gossipEndpoint="ws://evil.example/ws"),
        heartbeat("x", ttl=0),
        exchange("p", "root") | {"ttl": 5},
        names("p", []),
    ],
    ids=lambda frame: f"{frame['type']} {frame.get('from')}",
)
def test_membership_messages_from_legacy_nodes_are_not_passed_on(frame: Frame) -> None:
    assert sent(mesh().receive(1, frame)) == []
