"""Processes of different releases exchange the encoded JSON in a field that is called `value`."""

import msgspec
import pytest

from gossip.core.events import KeyWrite
from gossip.rpc import protocol
from gossip.services import Entry, Message


@pytest.mark.parametrize(
    "item", [Entry("k", 5, b"false"), Message("sender", "topic", b"false"), KeyWrite("k", b"false")]
)
def test_raw_json_is_sent_as_value(item):
    assert msgspec.msgpack.decode(protocol.encode(item))["value"] == item.raw == b"false"


def test_value_of_message_is_decoded():
    assert Message("sender", "topic", b"false").value is False
