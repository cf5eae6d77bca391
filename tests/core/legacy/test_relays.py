"""Duplicate messages, and messages of legacy nodes about other nodes."""

from typing import Any

import pytest

from gossip.core.replica.entries import Entry
from tests.support.core import (
    ME,
    Subject,
    sent,
)
from tests.support.frames import Frame, exchange, heartbeat, legacy_join, names, sync


def mesh(**changes: Any) -> Subject:
    """A node with two legacy peers, a on link 1 and b on link 2."""
    subject = Subject(**changes)
    subject.legacy(1, "a")
    subject.legacy(2, "b")
    return subject


# Duplicates


def test_a_message_counts_once_on_whichever_links_it_arrives() -> None:
    subject = mesh()
    frame = heartbeat("a")
    subject.receive(1, frame)
    subject.receive(1, frame)
    subject.receive(2, frame)
    assert subject.node.members()[0].heartbeat_count == 1
    assert subject.node.stats.duplicates >= 1


def test_only_the_id_of_a_valid_message_enters_the_history() -> None:
    subject = mesh()
    frame = sync("a", Entry("k", 1, b"1"))
    subject.receive(1, frame | {"data": "no array"})
    subject.receive(1, frame | {"type": "unknown"})
    subject.receive(1, legacy_join("x", gossipEndpoint=5) | {"messageId": frame["messageId"]})
    subject.receive(1, frame)
    assert subject.value("k") == b"1"


def test_new_ids_replace_the_oldest_in_the_history() -> None:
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
