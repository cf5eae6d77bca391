"""A node drops a message whose ID it has already seen."""

import pytest

from tests.support.core.core_harness import mesh
from tests.support.core.frames import entry, heartbeat, message, sync


def test_message_with_repeated_id_is_dropped_and_counted_as_duplicate():
    subject, first = mesh(), sync("a", entry("first"))
    stats = subject.node.stats
    before = stats.messages_received
    subject.receive(1, first)
    subject.receive(2, sync("b", entry("second"), messageId=first["messageId"]))
    assert subject.value("second") is None
    assert stats.duplicates == 1
    assert stats.messages_received == before + 1


@pytest.mark.parametrize(
    "frame", [heartbeat("a"), message("leave", "a", {})], ids=["heartbeat", "leave"]
)
def test_ignored_relay_does_not_make_original_message_a_duplicate(frame):
    subject = mesh()
    subject.receive(2, frame)
    subject.receive(1, frame)
    assert subject.node.stats.duplicates == 0
    subject.receive(2, frame)
    assert subject.node.stats.duplicates == 1
