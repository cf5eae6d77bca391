import pytest

from gossip.core.trust.admission_rules import Admission
from gossip.runtime.websocket import UNPROVEN_LIMIT, UnprovenInput, truncate_reason
from tests.support.core.core_handshake import ACCEPTOR, DIALER, Meeting, rules


@pytest.mark.parametrize(
    ("reason", "sent"),
    [
        ("x" * 123, "x" * 123),
        ("x" * 124, "x" * 123),
        # The two-byte character would cross the limit, so it is dropped entirely.
        ("x" * 122 + "é", "x" * 122),
    ],
)
def test_close_reason_is_truncated_to_123_bytes_at_character_boundary(
    reason: str, sent: str
) -> None:
    assert truncate_reason(reason) == sent


def test_unauthenticated_peer_is_limited_in_total_bytes() -> None:
    unproven = UnprovenInput(Admission.REQUIRE)
    assert [unproven.admit(size) for size in (UNPROVEN_LIMIT - 1, 1, 1)] == [True, True, False]


@pytest.mark.parametrize("end", [ACCEPTOR, DIALER])
@pytest.mark.parametrize("proves", [False, True])
def test_input_limit_is_lifted_only_after_peer_authenticates(end: str, proves: bool) -> None:
    """Unless `proves` is set, the peer's proof is replaced by two copies of its previous frame."""
    proof = 2 if end == ACCEPTOR else 3
    seen: list[bytes] = []

    def between(number: int, frame: bytes) -> list[bytes]:
        seen.append(frame)
        return [frame] if proves or number != proof else [seen[proof - 2]] * 2

    meeting = Meeting(rules(), rules(), between=between)
    if not proves:
        meeting.wait(10)
    unproven = UnprovenInput(Admission.REQUIRE, dialed=end == DIALER)
    for sender, _ in meeting.frames:
        if sender == end:
            unproven.count_sent()
    assert unproven.admit(UNPROVEN_LIMIT + 1) == proves
