import pytest

from gossip.core.members.admission_rules import Admission
from gossip.runtime.websocket import UNPROVEN_LIMIT, UnprovenInput, truncate_reason
from tests.support.meeting import ACCEPTOR, DIALER, Meeting, rules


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


def test_a_stranger_may_send_up_to_the_limit_in_all() -> None:
    unproven = UnprovenInput(Admission.REQUIRE)
    assert [unproven.admit(size) for size in (UNPROVEN_LIMIT - 1, 1, 1)] == [True, True, False]


@pytest.mark.parametrize("end", [ACCEPTOR, DIALER])
@pytest.mark.parametrize("proves", [False, True])
def test_what_the_core_sends_lifts_the_limit_only_after_a_proof(end: str, proves: bool) -> None:
    """The peer's proof is withheld, and its earlier frames come twice in its place."""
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
