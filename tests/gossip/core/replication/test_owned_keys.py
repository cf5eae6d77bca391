"""Keys that belong to a node."""

import pytest
from msgspec.structs import replace

from gossip.core.fields import to_json
from gossip.core.machine.effects import Reply
from gossip.core.machine.events import FrameReceived, LinkId
from gossip.core.members.record import bound_id
from gossip.core.replica.entries import SIGNATURE_LENGTH, Entry
from gossip.core.replication.owned_keys import is_forged
from gossip.core.trust.admission_rules import Admission
from tests.gossip.core.replication.owned_keys import KEY, write
from tests.support.core.core_handshake import DIALER, LINK, Meeting, node, rules
from tests.support.core.core_harness import Subject, commits, mesh, stored
from tests.support.core.frames import WALL, entry, key_of, sync


@pytest.fixture
def meeting() -> Meeting:
    return Meeting(rules(), rules())


def refusal(subject: Subject, key: str) -> str | None:
    """Try to write the key, and return the reason if the node rejects the write."""
    _, effects = subject.begin(key, b"1")
    return next((each.refused for each in effects if isinstance(each, Reply)), None)


def test_a_node_can_write_and_delete_its_own_key(meeting: Meeting) -> None:
    write(meeting, b"1")
    assert meeting.acceptor.value(KEY) == b"1"
    write(meeting, None)
    assert meeting.acceptor.value(KEY) is None
    assert meeting.acceptor.node.get(KEY) == meeting.dialer.node.get(KEY)


def test_node_cannot_write_key_owned_by_another_node(meeting: Meeting) -> None:
    assert refusal(meeting.acceptor, KEY) == "owner"
    assert refusal(meeting.dialer, KEY) is None
    assert refusal(meeting.acceptor, KEY[1:]) is None


def test_a_member_cannot_forge_an_entry_of_another_node(meeting: Meeting) -> None:
    signed = write(meeting, b"1")
    other = f"{KEY}2"
    forged = [
        Entry(other, WALL, b"2"),
        Entry(other, WALL, b"2", signature=signed.signature),
        Entry(KEY, signed.version + 1, b"2", signature=signed.signature),
        Entry(KEY, signed.version, b"2", signature=signed.signature),
        Entry(KEY, signed.version + 1, None, signature=signed.signature),
        Entry(KEY, signed.version + 1, None),
        Entry(KEY, signed.version + 1, b"2", signature=signed.signature[::-1]),
        Entry(KEY, WALL + 10**9, b"2"),
    ]
    for forgery in forged:
        meeting.acceptor.receive(LINK, sync(DIALER, forgery))
    meeting.acceptor.wait(5)
    assert (meeting.acceptor.value(KEY), meeting.acceptor.value(other)) == (b"1", None)
    assert meeting.acceptor.refused["owner"] == len(forged)


def test_an_owned_key_expires_even_without_its_owner(meeting: Meeting) -> None:
    entry = write(meeting, b"1", lifetime=10_000)
    meeting.acceptor.wait(100)
    end = meeting.acceptor.node.get(KEY)
    assert end == entry.ended()
    newcomer = Meeting(rules(), rules()).acceptor
    newcomer.wait(12)
    newcomer.receive(LINK, sync(DIALER, end))
    assert newcomer.node.get(KEY) == end


def test_presigned_expiry_tombstone_is_rejected_before_expiry(meeting: Meeting) -> None:
    entry = write(meeting, b"1", lifetime=3_600_000)
    for forged in entry.ended(), replace(entry.ended(), timestamp=WALL):
        meeting.acceptor.receive(LINK, sync(DIALER, forged))
    assert meeting.acceptor.value(KEY) == b"1"


def test_expiring_owned_entry_is_rejected_without_tombstone_signature(meeting: Meeting) -> None:
    entry = write(meeting, b"1", lifetime=3_600_000)
    newcomer = Meeting(rules(), rules()).acceptor
    assert entry.signature is not None
    newcomer.receive(
        LINK, sync(DIALER, replace(entry, signature=entry.signature[:SIGNATURE_LENGTH]))
    )
    assert newcomer.value(KEY) is None
    newcomer.receive(LINK, sync(DIALER, entry))
    assert newcomer.value(KEY) == b"1"


@pytest.mark.parametrize("lifetime", [None, 600_000])
def test_delete_by_owner_with_fast_clock_applies_immediately(
    meeting: Meeting, lifetime: int | None
) -> None:
    meeting.dialer.skew = 15_000
    write(meeting, b"1", lifetime)
    write(meeting, None)
    assert meeting.acceptor.value(KEY) is None


def test_key_ownership_is_not_enforced_unless_authentication_is_required() -> None:
    meeting = Meeting(rules(Admission.OFF), rules(Admission.ACCEPT))
    meeting.acceptor.write(KEY, b"1")
    meeting.acceptor.receive(LINK, sync(DIALER, Entry(KEY, WALL + 9, b"2")))
    assert meeting.acceptor.value(KEY) == b"2"


def test_fewer_entries_are_merged_per_time_slice_if_entries_are_signed() -> None:
    meeting = Meeting(rules(), rules())
    keys = [f"{KEY}{number}" for number in range(100)]
    for key in keys:
        meeting.dialer.write(key, b"1")
    frame = to_json(sync("a", *map(meeting.dialer.node.get, keys)))
    assert 0 < len(stored(mesh().step(FrameReceived(LinkId(1), frame)))) < len(keys)


@pytest.mark.parametrize("mode", list(Admission))
def test_key_of_another_node_is_writable_only_if_admission_is_off(mode):
    _, effects = node("writer", rules(mode)).begin(f"@0x{'a' * 64}/status", b"1")
    assert bool(commits(effects)) == (mode is Admission.OFF)


OWNERS_KEY = f"@{bound_id(bytes.fromhex(key_of('owner').public))}/k"


@pytest.mark.parametrize(
    "signature", ["A", "!" * 128, "é" * 128], ids=["cut", "symbols", "accents"]
)
def test_owned_entry_is_forged_if_signature_is_not_base64(signature):
    assert is_forged(entry(OWNERS_KEY, signature=signature), None, WALL)
