"""Tests of the wire format of entries and frames."""

from random import Random

import msgspec
import pytest

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.members.record import PeerRecord
from gossip.core.replica.digests import Root
from gossip.core.replica.entries import MAX_VERSION, Entry
from gossip.core.wire.decoding import decode, decode_entry
from gossip.core.wire.encoding import Encoder, encode_entry, framed, rows
from gossip.core.wire.messages import (
    Entries,
    Greeting,
    Heartbeat,
    Join,
    PageRequest,
    Ping,
    Roots,
    Round,
)
from tests.support.core.core_harness import config, strict_json
from tests.support.core.frames import (
    WALL,
    record,
    row,
)

LIMITS = Limits()
ME = PeerRecord(
    node_id="0xme",
    public_key="0xpub",
    gossip_endpoint="ws://me.example/ws",
    api_endpoint="http://me.example",
    region="local",
    capabilities=("gx2",),
    version="1.0.0",
)
ROOTS = Roots(Root(3, "8" + "0" * 31), Root(2, "5"))


def entry_fault(**fields: object) -> str:
    """Decode an entry that must be invalid, and return the reason for its rejection."""
    with pytest.raises(EntryFault) as raised:
        decode_entry(msgspec.json.encode({"key": "k", "version": 1} | fields), LIMITS)
    return raised.value.reason


def entry(**fields: object) -> Entry:
    return decode_entry(msgspec.json.encode({"key": "k", "version": 1} | fields), LIMITS)


# Entries


@pytest.mark.parametrize("version", [1, 1.0, 5e3, MAX_VERSION, float(MAX_VERSION)])
def test_version_accepts_whole_numbers_up_to_maximum(version: float) -> None:
    assert entry(version=version).version == int(version)


@pytest.mark.parametrize(
    "version", [0, -1, MAX_VERSION + 1, 10**30, 1e300, 1.5, True, "5", None, [], {}]
)
def test_invalid_version_is_rejected(version: object) -> None:
    assert entry_fault(version=version) == "version"


def test_entry_without_value_decodes_as_tombstone() -> None:
    assert entry().deleted
    assert entry(deleted=True).deleted
    assert entry(deleted=False).deleted
    assert not entry(value=None).deleted
    assert not entry(value=1, deleted=False).deleted
    assert entry_fault(value=1, deleted=True) == "deleted-value"
    assert entry_fault(value=None, deleted=True) == "deleted-value"


@pytest.mark.parametrize("key", ["", None, 5, "x" * 513, "ä" * 257, "\U0001f600" * 129])
def test_invalid_key_is_rejected(key: object) -> None:
    assert entry_fault(key=key) in {"key", "entry"}


@pytest.mark.parametrize("key", ["x", "x" * 512, "ä" * 256, "\U0001f600" * 128, "\x00", " "])
def test_key_of_up_to_512_bytes_is_accepted(key: str) -> None:
    assert entry(key=key).key == key


def test_expires_at_must_be_positive_whole_number() -> None:
    assert entry(expiresAt=5.0).expires_at == 5
    assert entry(expiresAt=None).expires_at is None
    for bad in (0, "5", True, 2**53, 1.5):
        assert entry_fault(expiresAt=bad) == "expiry"


def test_missing_or_invalid_timestamp_defaults_to_version() -> None:
    assert entry(version=7).timestamp == 7
    assert entry(version=7, timestamp="x").timestamp == 7
    assert entry(version=7, timestamp=9).timestamp == 9
    assert entry(origin="b").origin == "b"
    assert entry(origin="x" * 257).origin is None


def test_received_values_are_normalised() -> None:
    assert entry(value=[1.0, -0.0]).raw == b"[1,0]"
    assert entry_fault(value="x" * LIMITS.value) == "value-size"


@pytest.mark.parametrize(
    "text", [b"5", b"null", b"[]", b"{}", b'{"version":1}', b'{"key":"\xff","version":1}']
)
def test_malformed_entry_is_rejected(text: bytes) -> None:
    with pytest.raises(EntryFault, check=lambda fault: fault.reason == "entry"):
        decode_entry(text, LIMITS)


def test_entry_encoding_matches_legacy_format() -> None:
    assert encode_entry(Entry("k", 2, b'{"a":1}', None, 3)) == (
        b'{"key":"k","value":{"a":1},"version":2,"timestamp":3}'
    )
    assert encode_entry(Entry("k", 2, None, 9, 3, "0xa")) == (
        b'{"key":"k","version":2,"timestamp":3,"origin":"0xa","deleted":true,"expiresAt":9}'
    )


# Encoding


def encoder(node_id: str = "0xme") -> Encoder:
    return Encoder(node_id, LIMITS.frame_sent, Random(1), lambda: (WALL, 4))


def test_frame_field_order_matches_legacy_nodes() -> None:
    frame = strict_json(encoder().heartbeat())
    assert list(frame) == ["type", "from", "data", "timestamp", "ttl", "messageId", "version"]
    assert (frame["timestamp"], frame["ttl"], frame["version"]) == (WALL, 1, 4)


def test_encoded_ping_omits_sender_and_message_id() -> None:
    frame = strict_json(framed(Ping()))
    assert list(frame) == ["type", "data", "ttl"]
    assert (frame["type"], frame["ttl"]) == ("sync", 0)
    assert frame["data"] == {"x": "ping"}


def test_encoded_page_request_for_member_table_includes_members_marker() -> None:
    frame = framed(PageRequest(b"\x03\x00"), "members")
    assert strict_json(frame)["data"] == {"set": "members", "x": "page-req", "ranges": "AwA="}
    assert decode(frame, LIMITS).about == "members"


def test_message_ids_are_unique_and_recognised_as_our_own() -> None:
    frames = encoder()
    ids = [strict_json(frames.heartbeat())["messageId"] for _ in range(20)]
    assert len(set(ids)) == 20
    assert all(frames.is_own(message_id) for message_id in ids)
    assert not frames.is_own("life2-1")
    assert not Encoder("0xme", LIMITS.frame_sent, Random(2), lambda: (WALL, 4)).is_own(ids[0])


def test_encoded_join_contains_description_membership_entry_and_root_hashes() -> None:
    ours = row("0xme")
    frame = encoder().join(ME, ours, ROOTS, Greeting(), anew=False)
    assert decode(frame, LIMITS).body == Join(ME, encode_entry(ours), ROOTS, timestamp=WALL)
    data = strict_json(frame)["data"]
    assert list(data) == [
        *("nodeId", "publicKey", "apiEndpoint", "gossipEndpoint"),
        *("region", "capabilities", "version", "status"),
        *("row", "root", "mroot"),
    ]
    replacing = encoder().join(ME, ours, ROOTS, Greeting(), anew=True)
    assert strict_json(replacing)["data"]["anew"] is True


def test_legacy_heartbeat_has_ttl_of_one() -> None:
    frame = encoder().heartbeat()
    assert strict_json(frame)["ttl"] == 1
    assert strict_json(frame)["data"] == {"timestamp": WALL, "status": "active", "version": 4}
    assert decode(frame, LIMITS).body == Heartbeat(WALL)


def test_long_peer_list_is_split_into_frames_under_size_limit() -> None:
    records = [
        PeerRecord(
            node_id=f"{number}",
            public_key="\x01" * 512,
            gossip_endpoint="ws://a/ws",
            capabilities=("\x01" * 512,) * 32,
        )
        for number in range(10)
    ]
    frames = list(encoder().discovery(records))
    assert max(map(len, frames)) < LIMITS.frame_sent
    bodies = [decode(frame, LIMITS).body for frame in frames]
    named = [record.node_id for each in bodies for record in each.records]
    assert named == [record.node_id for record in records]


def test_many_membership_entries_are_split_into_frames_under_size_limit() -> None:
    texts = [encode_entry(row(f"{number}", until=5, verdict=1)) for number in range(600)]
    frames = list(rows(texts, 3, LIMITS))
    assert len(frames) > 1
    assert max(map(len, frames)) < LIMITS.frame_sent
    bodies = [decode(frame, LIMITS).body for frame in frames]
    assert all(isinstance(each, Entries) and each.hops == 3 for each in bodies)
    assert [item for each in bodies for item in each.items] == texts


def test_largest_gossip_round_frame_is_under_300_bytes() -> None:
    largest = Round(WALL, Root(10**7, "f" * 32), Root(10**5, "f" * 32))
    assert len(framed(largest)) < 300


def test_many_entries_are_split_into_frames_under_size_limit() -> None:
    entries = [
        encode_entry(Entry(f"{number:04}", 1, b'"' + b"x" * 1_000 + b'"')) for number in range(600)
    ]
    frames = list(encoder().sync(entries, 3))
    assert len(frames) > 1
    assert max(map(len, frames)) < LIMITS.frame_sent
    bodies = [decode(frame, LIMITS).body for frame in frames]
    assert [item for each in bodies for item in each.items] == entries  # type: ignore[union-attr]
    assert {each.hops for each in bodies} == {3}  # type: ignore[union-attr]
    assert strict_json(next(encoder().sync(entries, None))).get("hops") is None


def test_largest_entry_fits_in_one_frame() -> None:
    largest = Entry(
        "\x01" * 512,
        MAX_VERSION,
        b'"' + b"x" * (LIMITS.value - 2) + b'"',
        MAX_VERSION,
        MAX_VERSION,
        "\x01" * 256,
    )
    frames = list(encoder(node_id="\x01" * 256).sync([encode_entry(largest)] * 3, 255))
    assert max(map(len, frames)) < LIMITS.frame_sent
    assert len(frames) == 3


def test_message_ids_sort_in_order_of_creation():
    encoder = Encoder("0xme", config().limits.frame_sent, Random(1), lambda: (WALL, 0))
    me = record("0xme")
    ids = [strict_json(encoder.greeting(me, Greeting("")))["messageId"] for _ in range(40)]
    assert ids == sorted(set(ids))
