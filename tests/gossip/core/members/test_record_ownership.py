"""Only a member can write its own record, but any member can write a verdict about it."""

from base64 import b64encode

import msgspec
import pytest

from gossip.core.fields import to_json
from gossip.core.limits import Limits
from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import RulesChanged
from gossip.core.members.record import NodeKey, PeerRecord, bound_id
from gossip.core.replica.entries import Entry
from gossip.core.trust.admission_rules import Admission
from tests.support.core import core_handshake
from tests.support.core.core_harness import Subject, closed, notices, sent
from tests.support.core.frames import MOVED, WALL, join, key_of, record, row, rows, wire
from tests.support.core.member_table import (
    DAY,
    GONE,
    MINUTE,
    death,
    deliver_rows,
    later,
    listening,
    suspicion,
    table,
)

OTHER_KEY = NodeKey(b"k" * 32)


def refused(subject: Subject, member: Entry) -> None:
    """Assert that a node refuses and counts this row, and that nothing else changes."""
    before, statuses = table(subject), subject.statuses()
    count = subject.refused["record"]
    deliver_rows(subject, member)
    assert subject.refused["record"] == count + 1
    assert (table(subject), subject.statuses()) == (before, statuses)


# Records


def test_record_is_accepted_from_any_member_and_forwarded_byte_for_byte() -> None:
    subject = listening()
    subject.joined(2, "other")
    subject.wait(1.0)
    member = row("x")
    effects = deliver_rows(subject, member, hops=3) + subject.wait(0.3)
    assert subject.statuses()["x"] == "active"
    sealed = wire(member)["value"]
    assert to_json(sealed) in b"".join(getattr(effect, "frame", b"") for effect in effects)
    assert table(subject)["x"]["value"] == sealed


def test_record_signed_with_wrong_key_is_refused() -> None:
    refused(listening(), row(record("x"), key=OTHER_KEY))


@pytest.mark.parametrize("place", [0, 40, 86, 88, 89, 100, 200, -2, -1])
def test_record_with_altered_byte_is_refused(place: int) -> None:
    member = row("x")
    sealed = msgspec.json.decode(member.raw or b"")
    place %= len(sealed)
    changed = sealed[:place] + ("b" if sealed[place] != "b" else "c") + sealed[place + 1 :]
    refused(listening(), Entry("x", member.version, to_json(changed), None, WALL))


def test_signed_record_cannot_be_reused_for_other_id_or_incarnation() -> None:
    subject, member = listening(), row("x")
    refused(subject, Entry("y", member.version, member.raw, None, WALL))
    refused(subject, Entry("x", member.version + 4, member.raw, None, WALL))


@pytest.mark.parametrize("value", [None, b"5", b"null", b'""', b'"x"', b'{"nodeId":"x"}'], ids=str)
def test_membership_entry_without_member_details_is_refused(value: bytes | None) -> None:
    refused(listening(), Entry("x", 4 * WALL, value, None, WALL))


def test_invalid_membership_entry_does_not_discard_other_entries_in_frame() -> None:
    subject = listening()
    deliver_rows(subject, row("x"), row(record("y"), key=OTHER_KEY), row("z"))
    assert subject.statuses() == dict.fromkeys(("teller", "x", "z"), "active")


# Limits


def padded(**changes: object) -> PeerRecord:
    return record("x", **changes)


def hidden(node_id: str) -> PeerRecord:
    return record(node_id, gossip_endpoint=None, api_endpoint=None)


ID, TEXT, NAMES = Limits().node_id, Limits().text, Limits().capabilities
LAST = WALL + 365_000 * DAY


@pytest.mark.parametrize(
    ("fits", "too_much"),
    [
        (record("x" * ID), record("x" * (ID + 1))),
        (hidden("é" * (ID // 2)), hidden("é" * (ID // 2) + "x")),
        (padded(region="x" * TEXT), padded(region="x" * (TEXT + 1))),
        (padded(version="x" * TEXT), padded(version="x" * (TEXT + 1))),
        (padded(public_key="x" * TEXT), padded(public_key="x" * (TEXT + 1))),
        (
            padded(capabilities=("gx2", "x" * TEXT)),
            padded(capabilities=("gx2", "x" * (TEXT + 1))),
        ),
        (
            padded(capabilities=("gx2",) + ("x",) * (NAMES - 1)),
            padded(capabilities=("gx2",) + ("x",) * NAMES),
        ),
        (padded(incarnation=LAST), padded(incarnation=LAST + 1)),
        (padded(incarnation=1), padded(incarnation=0)),
        (padded(gossip_endpoint=None), padded(gossip_endpoint="http://x.example/ws")),
        (padded(api_endpoint=None), padded(api_endpoint="javascript:alert(1)")),
        (padded(), padded(capabilities=("gx1",))),
        (padded(), padded(last_seen=5)),
    ],
    ids=[
        *("id", "id in bytes", "region", "version", "public key", "capability", "capabilities"),
        *("last incarnation", "first incarnation", "endpoint", "api endpoint", "kind", "last seen"),
    ],
)
def test_record_with_field_outside_limits_is_refused(
    fits: PeerRecord, too_much: PeerRecord
) -> None:
    subject = listening()
    deliver_rows(subject, row(too_much))
    assert subject.statuses() == {"teller": "active"}
    deliver_rows(subject, row(fits))
    assert subject.statuses() == {"teller": "active", fits.node_id: "active"}


@pytest.mark.parametrize(("beyond", "status"), [(0, "active"), (1, None)])
def test_record_size_limit_includes_unknown_fields(beyond: int, status: str | None) -> None:
    """A future release may add fields, but they must not let a node exhaust its peers' memory."""
    said = to_json(record("x"))
    more = Limits().record + beyond - len(said) - len(',"more":""')
    text = said[:-1] + b',"more":"%b"}' % (b"x" * more)
    signature = b64encode(key_of("x")._key.sign(text)).decode()
    subject = listening()
    deliver_rows(subject, Entry("x", 4 * WALL, to_json(signature + text.decode()), None, WALL))
    assert subject.statuses().get("x") == status


def test_new_members_are_refused_when_member_table_is_full() -> None:
    subject = listening(limits=Limits(members=3))
    deliver_rows(subject, row("x"), row("y"), row("z"))
    assert subject.statuses().keys() == {"teller", "x", "y"}
    assert subject.refused["members-full"] == 1
    # The members that are in the table can still change.
    deliver_rows(subject, suspicion("x"))
    assert subject.statuses()["x"] == "suspected"


# Verdicts


def test_failure_report_about_previously_unknown_node_is_accepted() -> None:
    subject = listening()
    deliver_rows(subject, suspicion("x"), death("y"), row("z", 3, WALL + GONE))
    expected = {"teller": "active", "x": "suspected", "y": "lost", "z": "inactive"}
    assert subject.statuses() == expected


def test_expiry_in_membership_entry_is_forbidden_for_live_member_and_required_otherwise() -> None:
    subject, member = listening(), row("x")
    refused(subject, Entry("x", member.version, member.raw, WALL + MINUTE, WALL))
    for verdict in (1, 2, 3):
        refused(subject, Entry("x", member.version + verdict, member.raw, None, WALL))


def test_leave_announcement_is_refused_if_expiry_differs_from_signed_value() -> None:
    subject, member = listening(), row(record("x", left=WALL + GONE))
    refused(subject, Entry("x", member.version, member.raw, None, WALL))
    refused(subject, Entry("x", member.version, member.raw, WALL + 2 * MINUTE, WALL))
    deliver_rows(subject, member)
    assert subject.statuses()["x"] == "inactive"


def test_expired_suspicion_or_leave_announcement_is_ignored() -> None:
    subject = listening()
    deliver_rows(subject, suspicion("x", WALL), row(record("y", left=WALL)))
    assert subject.statuses() == {"teller": "active"}


# Keys


def with_key(node_id: str, key: NodeKey, by: int = 0) -> PeerRecord:
    return later(node_id, by, node_key=key.public, gossip_endpoint=MOVED)


def test_member_with_manually_chosen_id_can_rejoin_with_new_key_pair() -> None:
    """This happens when a node loses its disk, and its old key with it."""
    subject = listening()
    deliver_rows(subject, row("x"), row(with_key("x", OTHER_KEY, by=1), key=OTHER_KEY))
    assert subject.record("x").gossip_endpoint == MOVED


def test_another_key_pair_cannot_take_over_key_derived_id_of_active_member() -> None:
    owner = key_of("owner")
    bound = bound_id(bytes.fromhex(owner.public))
    subject = listening()
    deliver_rows(subject, row(record(bound, node_key=owner.public), key=owner))
    refused(subject, row(with_key(bound, OTHER_KEY, by=9), key=OTHER_KEY))


@pytest.mark.parametrize("ended", ["suspected", "lost", "inactive"])
def test_another_key_pair_can_take_over_key_derived_id_of_failed_or_departed_member(
    ended: str,
) -> None:
    owner = key_of("owner")
    bound = bound_id(bytes.fromhex(owner.public))
    said = record(bound, node_key=owner.public)
    subject = listening()
    match ended:
        case "suspected":
            deliver_rows(subject, row(said, 1, WALL + MINUTE, key=owner))
        case "lost":
            deliver_rows(subject, row(said, 2, WALL + MINUTE, key=owner))
        case _:
            left = msgspec.structs.replace(said, left=WALL + GONE)
            deliver_rows(subject, row(left, key=owner))
    assert subject.statuses()[bound] == ended
    deliver_rows(subject, row(with_key(bound, OTHER_KEY, by=9), key=OTHER_KEY))
    assert subject.statuses()[bound] == "active"
    assert subject.record(bound).gossip_endpoint == MOVED


def test_attacker_can_steal_node_id_using_false_suspicion_if_authentication_is_off() -> None:
    subject, said = listening(), record(BOUND, node_key=OWNER.public)
    deliver_rows(subject, row(said, key=OWNER))
    forged = row(with_key(BOUND, OTHER_KEY, by=9), key=OTHER_KEY)
    deliver_rows(subject, row(said, 1, WALL + MINUTE, key=OWNER), forged)
    assert subject.record(BOUND).node_key == OTHER_KEY.public
    deliver_rows(subject, row(later(BOUND, 10, node_key=OWNER.public), key=OWNER))
    assert subject.record(BOUND).node_key == OWNER.public


OWNER = core_handshake.key_of("owner")
BOUND = bound_id(bytes.fromhex(OWNER.public))


def knowing_a_stopped_owner(ended: str = "left") -> Subject:
    """Return a node that requires authentication, and knows a stopped member with a derived ID."""
    met = core_handshake.Meeting(core_handshake.rules(), core_handshake.rules())
    said = record(BOUND, node_key=OWNER.public, gossip_endpoint=None)
    last = {
        "suspected": row(said, 1, WALL + MINUTE, key=OWNER),
        "lost": row(said, 2, WALL + DAY, key=OWNER),
        "left": row(msgspec.structs.replace(said, left=WALL + GONE), key=OWNER),
        "off the lists": row(msgspec.structs.replace(said, left=WALL + DAY), key=OWNER),
    }
    met.acceptor.receive(1, rows(last[ended]))
    assert (BOUND in met.acceptor.statuses()) == (ended != "off the lists")
    return met.acceptor


@pytest.mark.parametrize("ended", ["suspected", "lost", "left", "off the lists"])
def test_id_of_stopped_member_cannot_be_taken_over_if_authentication_is_required(
    ended: str,
) -> None:
    subject = knowing_a_stopped_owner(ended)
    before = subject.statuses()
    subject.receive(1, rows(row(with_key(BOUND, OTHER_KEY, by=9), key=OTHER_KEY)))
    assert (subject.statuses(), subject.refused["record"]) == (before, 1)
    subject.receive(1, rows(row(with_key(BOUND, OWNER, by=1), key=OWNER)))
    assert subject.statuses()[BOUND] == "active"


def test_handshake_using_id_of_stopped_member_is_refused_if_authentication_is_required() -> None:
    subject, other = knowing_a_stopped_owner(), core_handshake.node(BOUND, core_handshake.rules())
    subject.accept(2)
    [hello] = sent(other.reach(2, core_handshake.URL))
    [challenge] = sent(subject.receive(2, hello))
    [proof] = sent(other.receive(2, challenge))
    effects = subject.receive(2, proof)
    assert (closed(effects), sent(effects)) == ({2: 4401}, [])


def test_members_file_can_reassign_key_derived_id_to_different_key() -> None:
    subject = knowing_a_stopped_owner()
    listed = {
        (core_handshake.DIALER, core_handshake.key_of(core_handshake.DIALER).public),
        (BOUND, OTHER_KEY.public),
    }
    subject.handle(RulesChanged(core_handshake.rules(members=frozenset(listed))))
    subject.receive(1, rows(row(with_key(BOUND, OTHER_KEY, by=9), key=OTHER_KEY)))
    assert subject.record(BOUND).node_key == OTHER_KEY.public


def test_departed_member_removed_from_members_file_is_not_listed_as_absent() -> None:
    subject = knowing_a_stopped_owner("off the lists")
    assert subject.node.absent()
    listed = {(core_handshake.DIALER, core_handshake.key_of(core_handshake.DIALER).public)}
    subject.handle(RulesChanged(core_handshake.rules(members=frozenset(listed))))
    assert not subject.node.absent()


def test_any_key_can_take_over_id_of_legacy_node_even_if_authentication_is_required() -> None:
    subject = core_handshake.Meeting(
        core_handshake.rules(), core_handshake.rules(Admission.ACCEPT)
    ).acceptor
    subject.legacy(2, BOUND)
    subject.lose(2)
    subject.handle(RulesChanged(core_handshake.rules()))
    for by, key in enumerate((OTHER_KEY, key_of("a new disk")), 1):
        subject.receive(1, rows(row(with_key(BOUND, key, by=by), key=key)))
        assert subject.record(BOUND).node_key == key.public


# Rows that a peer sends on its own connection


def test_join_with_membership_entry_of_different_node_is_refused() -> None:
    subject = listening()
    subject.accept(2)
    frame = join("x")
    frame["data"]["row"] = wire(row("y"))
    assert closed(subject.receive(2, frame)) == {2: 4400}
    assert subject.statuses() == {"teller": "active"}


def test_join_with_invalid_signature_on_membership_entry_is_refused() -> None:
    subject = listening()
    subject.accept(2)
    frame = join("x")
    frame["data"]["row"]["value"] = b64encode(b"s" * 64).decode() + "{}"
    assert closed(subject.receive(2, frame)) == {2: 4400}


def test_membership_updates_from_unjoined_peers_and_legacy_nodes_are_refused() -> None:
    subject = Subject()
    subject.accept(1)
    subject.legacy(2, "p")
    for link in (1, 2):
        subject.receive(link, rows(row("x")))
    assert subject.statuses() == {"p": "active"}
    assert subject.refused["not-joined"] == 2


def without_the_row_of_the_owner() -> Subject:
    subject = knowing_a_stopped_owner("suspected")
    said = record(BOUND, node_key=OWNER.public, gossip_endpoint=None)
    subject.receive(1, rows(row(said, 3, WALL + 2_000, key=OWNER)))
    subject.hear(75, **{core_handshake.DIALER: 1})
    return subject


def test_attacker_cannot_take_node_id_by_making_its_membership_entry_expire_early() -> None:
    subject = without_the_row_of_the_owner()
    subject.receive(1, rows(row(with_key(BOUND, OTHER_KEY, by=9), key=OTHER_KEY)))
    assert BOUND not in subject.statuses()
    assert subject.refused["record"] == 1


def test_owner_of_reserved_id_can_return_after_its_membership_entry_expires() -> None:
    subject = without_the_row_of_the_owner()
    subject.receive(1, rows(row(with_key(BOUND, OWNER, by=1), key=OWNER)))
    assert subject.statuses()[BOUND] == "active"


@pytest.mark.parametrize("left", [GONE, DAY], ids=["listed", "off the lists"])
def test_requiring_authentication_protects_already_known_node_ids_from_takeover(left: int) -> None:
    subject = core_handshake.Meeting(
        core_handshake.rules(), core_handshake.rules(Admission.ACCEPT)
    ).acceptor
    said = record(BOUND, node_key=OWNER.public, left=WALL + left)
    subject.receive(1, rows(row(said, key=OWNER)))
    subject.handle(RulesChanged(core_handshake.rules()))
    subject.receive(1, rows(row(with_key(BOUND, OTHER_KEY, by=9), key=OTHER_KEY)))
    assert subject.refused["record"] == 1


@pytest.mark.parametrize(("node_id", "mode"), [("x", Admission.REQUIRE), (BOUND, Admission.ACCEPT)])
def test_manually_chosen_or_unauthenticated_id_is_reusable_after_member_expires(
    node_id: str, mode: Admission
) -> None:
    subject = core_handshake.Meeting(core_handshake.rules(), core_handshake.rules(mode)).acceptor
    said = record(node_id, node_key=OWNER.public)
    subject.receive(1, rows(row(said, 3, WALL + 2_000, key=OWNER)))
    subject.hear(10, **{core_handshake.DIALER: 1})
    subject.handle(RulesChanged(core_handshake.rules()))
    subject.receive(1, rows(row(with_key(node_id, OTHER_KEY, by=9), key=OTHER_KEY)))
    assert subject.statuses()[node_id] == "active"


def test_log_identifies_peer_that_sent_refused_membership_entry() -> None:
    subject = listening(limits=Limits(members=1))
    assert notices(deliver_rows(subject, row("x"))) == [(NoticeKind.INPUT_REFUSED, "teller")]
    subject.accept(7)
    (frame := join("y"))["data"]["row"] = wire(row("z"))
    assert notices(subject.receive(7, frame)) == [(NoticeKind.INPUT_REFUSED, "y")]
