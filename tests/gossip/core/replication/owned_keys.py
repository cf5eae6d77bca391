"""A key that belongs to one of two connected cores, and writes by that owner."""

from gossip.core.members.record import bound_id
from gossip.core.replica.entries import Entry
from tests.support.core.core_handshake import DIALER, Meeting, key_of

KEY = f"@{bound_id(bytes.fromhex(key_of(DIALER).public))}/status"
"""A key that is owned by `Meeting.dialer`, the node that opens the connection."""


def write(meeting: Meeting, value: bytes | None, lifetime: int | None = None) -> Entry:
    """Let the owner write, and deliver the frames that follow."""
    request, _ = meeting.dialer.begin(KEY, value, lifetime=lifetime)
    meeting.carry(meeting.dialer.commit(request), DIALER)
    meeting.wait(0.2)
    entry = meeting.dialer.node.get(KEY)
    assert entry is not None
    return entry
