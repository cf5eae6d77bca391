from gossip.services import Message


def test_value_of_message_is_decoded():
    assert Message("sender", "topic", b"false").value is False
