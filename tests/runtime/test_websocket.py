import pytest

from gossip.runtime.websocket import truncate_reason


@pytest.mark.parametrize(
    ("reason", "sent"),
    [
        ("x" * 123, "x" * 123),
        ("x" * 124, "x" * 123),
        # The last character does not fit whole.
        ("x" * 122 + "é", "x" * 122),
    ],
)
def test_a_close_reason_is_cut_at_whole_characters_to_123_bytes(reason: str, sent: str) -> None:
    assert truncate_reason(reason) == sent
