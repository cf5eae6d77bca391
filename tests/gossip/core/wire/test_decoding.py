"""Tests of decoding frames into typed messages, including the protocol's limits."""

from collections.abc import Callable

import msgspec
import pytest
from msgspec import Raw

from gossip.core.errors import EnvelopeFault, FrameFault
from gossip.core.fields import pack, to_json
from gossip.core.limits import Limits
from gossip.core.members.record import PeerRecord
from gossip.core.replica.digests import Root
from gossip.core.replica.entries import SIGNATURE_LENGTH
from gossip.core.wire.decoding import decode, decode_entry
from gossip.core.wire.encoding import encode_entry
from gossip.core.wire.messages import (
    Body,
    Entries,
    EntryPage,
    Envelope,
    Heartbeat,
    Join,
    PageRequest,
    PeerList,
    Ping,
    RootExchange,
    Roots,
    Round,
    SketchRequest,
    Unknown,
)
from tests.support.core.core_harness import Subject, closed
from tests.support.core.frames import (
    WALL,
    Frame,
    exchange,
    heartbeat,
    join,
    legacy_join,
    message,
    names,
    root,
    row,
    sync,
)
from tests.support.core.legacy_state import answer

LIMITS = Limits()


def read(frame: Frame) -> Envelope:
    return decode(msgspec.json.encode(frame), LIMITS)


def body(frame: Frame) -> Body:
    return read(frame).body


def fault(data: bytes) -> FrameFault:
    """Decode a frame that must be invalid, and return the exception."""
    with pytest.raises(FrameFault) as raised:
        decode(data, LIMITS)
    return raised.value


# Envelopes


@pytest.mark.parametrize(
    "data",
    [
        *(b"", b"x", b"{", b'{"type":"join"', b"\xff", b"\x00", b"\xed\xa0\x80"),
        b'{"type":"heartbeat","from":"a","data":{},"messageId":"m","x":NaN}',
        b'{"type":"heartbeat","from":"a","data":{"status":Infinity},"messageId":"m"}',
        rb'{"type":"heartbeat","from":"\ud800","data":{},"messageId":"m"}',
    ],
    ids=ascii,
)
def test_invalid_json_raises_frame_fault(data: bytes) -> None:
    raised = fault(data)
    assert type(raised) is FrameFault
    assert raised.reason == "json"


# Use a million levels, because Python 3.14 recurses as deep as the stack allows, which is 260,000
# levels with an 8 MiB stack.
@pytest.mark.parametrize(
    "data", [b"[" * 1_000_000 + b"]" * 1_000_000, b'{"a":' * 1_000_000], ids=["arrays", "objects"]
)
def test_extremely_deep_nesting_raises_frame_fault(data: bytes) -> None:
    envelope = b'{"type":"%b","from":"a","data":{"root":%b},"messageId":"m"}'
    for kind in (b"heartbeat", b"sync", b"join"):
        assert fault(envelope % (kind, data)).reason in {"depth", "json", "data"}
    assert fault(b'{"x":%b,"type":"gossip"}' % data).reason in {"depth", "json"}


@pytest.mark.parametrize(
    "changes",
    [
        *({"type": 5}, {"type": "unknown"}, {"type": None}, {"from": 5}, {"from": ""}),
        *({"from": "x" * 257}, {"messageId": None}, {"messageId": ""}, {"messageId": "x" * 257}),
        *({"data": None}, {"data": []}, {"data": "x"}, {"data": 1}),
    ],
    ids=str,
)
def test_invalid_envelope_field_raises_envelope_fault(changes: dict[str, object]) -> None:
    assert type(fault(msgspec.json.encode(heartbeat("a") | changes))) is EnvelopeFault


@pytest.mark.parametrize("field", ["type", "from", "data", "messageId"])
def test_missing_envelope_field_raises_envelope_fault(field: str) -> None:
    frame = heartbeat("a")
    del frame[field]
    assert type(fault(msgspec.json.encode(frame))) is EnvelopeFault


def test_frame_with_invalid_timestamp_is_accepted() -> None:
    for timestamp in (None, -5, "yesterday", [5], 1e308):
        assert body(heartbeat("a") | {"timestamp": timestamp}) == Heartbeat(None)


def test_last_duplicate_json_field_wins() -> None:
    data = b'{"type":"join","from":"a","data":{},"messageId":"m","type":"heartbeat","from":"b"}'
    assert decode(data, LIMITS) == Envelope("b", "m", None, Heartbeat(None))


@pytest.mark.parametrize(
    ("ttl", "hops_left"),
    [
        *((0, 0), (5, 5), (255, 255)),
        *((256, None), (-1, None), (0.5, None), (1e9, None), ("7", None), (True, None)),
        *((None, None), ([], None)),
    ],
)
def test_ttl_and_hops_decode_to_none_unless_integer_from_0_to_255(
    ttl: object, hops_left: int | None
) -> None:
    assert read(message("heartbeat", "a", {}, ttl)).ttl == hops_left
    assert body(sync("a", hops=ttl)) == Entries((), hops_left)


# Bodies


RECORD = PeerRecord(
    node_id="a",
    public_key="0xpub",
    gossip_endpoint="ws://a.example:3001/ws",
    api_endpoint="http://a.example:3001",
    region="local",
    capabilities=("bls-signing", "message-aggregation"),
    version="1.0.0",
)


def test_non_legacy_join_includes_membership_entry_and_root_hashes() -> None:
    frame = join("a")
    frame["data"] |= {"root": root(3, 255), "mroot": root(2)}
    record = msgspec.structs.replace(RECORD, capabilities=tuple(frame["data"]["capabilities"]))
    said = Join(record, encode_entry(row("a")), Roots(Root(3, "ff"), Root(2, "1")), timestamp=WALL)
    assert body(frame) == said
    frame["data"]["anew"] = True
    assert body(frame) == msgspec.structs.replace(said, anew=True)


def test_legacy_join_has_no_membership_entry() -> None:
    assert body(legacy_join("a")) == Join(RECORD, timestamp=WALL)
    assert not RECORD.native


@pytest.mark.parametrize(
    "changes",
    [
        *({"nodeId": None}, {"nodeId": ""}, {"nodeId": "x" * 257}),
        *({"gossipEndpoint": "http://a/ws"}, {"gossipEndpoint": ""}, {"gossipEndpoint": 5}),
        {"capabilities": ["x"] * 33},
    ],
    ids=str,
)
def test_join_with_malformed_node_description_is_rejected(changes: dict[str, object]) -> None:
    assert fault(msgspec.json.encode(legacy_join("a", **changes))).reason == "record"


def test_join_without_gossip_endpoint_is_accepted() -> None:
    read_body = body(legacy_join("a", gossipEndpoint=None))
    assert isinstance(read_body, Join)
    assert read_body.record.gossip_endpoint is None


@pytest.mark.parametrize(
    ("field", "value", "attribute", "read_as"),
    [
        ("apiEndpoint", "javascript:alert(1)", "api_endpoint", None),
        ("publicKey", "x" * 512, "public_key", "x" * 512),
        ("publicKey", "x" * 513, "public_key", ""),
        ("region", 5, "region", ""),
        ("version", None, "version", ""),
        ("capabilities", "gx1", "capabilities", ()),
        ("capabilities", ["a", 5, None, "x" * 513, "b"], "capabilities", ("a", "b")),
        ("capabilities", ["x"] * 32, "capabilities", ("x",) * 32),
    ],
)
def test_malformed_optional_join_fields_are_ignored(
    field: str, value: object, attribute: str, read_as: object
) -> None:
    read_body = body(legacy_join("a", **{field: value}))
    assert isinstance(read_body, Join)
    assert getattr(read_body.record, attribute) == read_as


def test_peer_list_decodes_to_peer_records() -> None:
    read_body = body(names("a", ["b", "c"]))
    assert isinstance(read_body, PeerList)
    assert [record.node_id for record in read_body.records] == ["b", "c"]
    announced = message("join", "a", {"type": "peer_announcement", "peer": {"id": "b"}}, 1)
    assert body(announced) == PeerList((), 1)


@pytest.mark.parametrize(
    "bad",
    [5, None, {}, {"id": "b"}, {"id": "b", "gossipEndpoint": "http://b"}, {"id": 5}],
    ids=str,
)
def test_peer_list_skips_only_malformed_peers(bad: object) -> None:
    good = {"id": "c", "gossipEndpoint": "ws://c/ws", "entries": [1], "peers": 5}
    read_body = body(message("join", "a", {"type": "peer_discovery", "peers": [bad, good]}))
    assert isinstance(read_body, PeerList)
    assert [record.node_id for record in read_body.records] == ["c"]
    assert read_body.refused == 1


def test_peer_list_is_truncated_to_1000_peers() -> None:
    read_body = body(names("a", map(str, range(10_000))))
    assert isinstance(read_body, PeerList)
    assert (len(read_body.records), read_body.refused) == (1_000, 1)


def test_peer_list_is_rejected_if_not_array() -> None:
    frame = message("join", "a", {"type": "peer_discovery", "peers": {}})
    assert fault(msgspec.json.encode(frame)).reason == "data"


def test_gossip_round_message_decodes_with_or_without_timestamp_and_root_hash() -> None:
    round_frame = exchange("a", "round", root=root(1, 16), timestamp=WALL)
    assert body(round_frame) == Round(WALL, Root(1, "10"))
    assert body(exchange("a", "round")) == Round()


@pytest.mark.parametrize(
    "bad",
    [
        *(5, [], {}, {"n": 1}, {"n": "1", "sum": "0"}, {"n": True, "sum": "0"}),
        *({"n": 1, "sum": 0}, {"n": 1, "sum": "xyz"}, {"n": 1, "sum": ""}),
        *({"n": 1, "sum": "0" * 33}, {"n": 1, "sum": "+1"}, {"n": 1, "sum": "0x1"}),
        *({"n": 1, "sum": "1_0"}, {"n": -1, "sum": "0"}, {"n": 2**53, "sum": "0"}),
        {"n": 0.5, "sum": "0"},
    ],
    ids=str,
)
def test_malformed_root_hash_is_rejected(bad: object) -> None:
    assert fault(msgspec.json.encode(exchange("a", "round", root=bad))).reason == "data"


def test_root_hash_with_400_digit_entry_count_is_rejected() -> None:
    frame = b'{"type":"sync","data":{"x":"round","root":{"n":1%s,"sum":"0"}}}'
    assert fault(frame % (b"0" * 400)).reason == "data"


def test_control_messages_decode_to_matching_classes() -> None:
    assert body(exchange("a", "root", root=root(1), answer=True)) == RootExchange(
        Root(1, "1"), True
    )
    assert body(exchange("a", "sketch-req")) == SketchRequest()
    assert body(exchange("a", "page-req", ranges="AwA=")) == PageRequest(b"\x03\x00")
    assert body(exchange("a", "page", entries=[{"a": 1}, 5], next="AAAAAAAAAB8=")) == EntryPage(
        (Raw(b'{"a":1}'), Raw(b"5")), pack([31])
    )
    assert body(exchange("a", "ping", target="b")) == Ping("b")
    decoded = read(exchange("a", "rows", entries=[5]))
    assert (decoded.body, decoded.about) == (Entries((b"5",), None), "members")
    assert body(exchange("a", "tomorrow")) == Unknown()
    assert body(message("sync", "a", {})) == Unknown()


def test_anti_entropy_message_applies_to_data_unless_it_specifies_member_table() -> None:
    for said, about in ({}, "data"), ({"set": "members"}, "members"), ({"set": "later"}, "data"):
        assert read(exchange("a", "root", root=root(1), **said)).about == about


def test_decoded_ping_has_no_sender_or_message_id() -> None:
    frame = read(exchange("a", "ping"))
    assert (frame.sender, frame.id) == ("", "")


def test_page_is_rejected_if_entries_are_not_array() -> None:
    assert fault(msgspec.json.encode(exchange("a", "page", entries={}))).reason == "data"


# Long arrays


def long_sync(*items: bytes) -> bytes:
    """Return a `sync` frame with these entries, padded to more than 256 KiB."""
    padding = [b'{"key":"padding","version":1,"value":"%b"}' % (b"x" * 100_000)] * 3
    return message_of(b"[" + b",".join([*items, *padding]) + b"]")


def message_of(data: bytes) -> bytes:
    return b'{"type":"sync","from":"p","data":%b,"ttl":0,"messageId":"m"}' % data


def items_of(frame: bytes) -> list[bytes]:
    body = decode(frame, LIMITS).body
    assert isinstance(body, Entries)
    return list(body.items)


def test_large_entry_array_is_split_correctly() -> None:
    entries = (b'{"key":"a","value":[1,{"b":"],}"}],"version":1}', b' {"key":"c\\"","version":2} ')
    found = items_of(long_sync(*entries))
    assert found[:2] == [entry.strip() for entry in entries]
    assert [decode_entry(item, LIMITS).key for item in found[2:]] == ["padding"] * 3


def test_parser_stops_early_on_huge_array_of_elements_too_small_to_be_entries() -> None:
    for element in (b"{}", b"[]"):
        frame = message_of(b"[" + (element + b",") * 100_000 + element + b"]")
        assert len(items_of(frame)) == 300_004 // len('"a":{"version":1}') + 1


GOOD = (
    b'"before":{"value":"\xc3\xa9 \\ud83d\\ude00","version":5,"timestamp":5}',
    b'"after":{"value":1,"version":5}',
)

BAD = {
    "half a surrogate pair": rb'"bad":{"value":{"text":"cut \ud83d"},"version":5,"timestamp":5}',
    "the other half": rb'"bad":{"value":["\udE00 cut",{"a":"]}"}],"version":5}',
    "half a pair in a name": rb'"bad":{"value":{"\ud83d":1},"version":5}',
    "half a pair in the key": rb'"\ud83d":{"value":1,"version":5}',
    "deep": b'"bad":{"value":' + b"[" * 40 + b"]" * 40 + b',"version":5}',
    "deeper than a parser goes": b'"bad":{"value":'
    + b'{"a":[' * 3_000
    + b"]}" * 3_000
    + b',"version":5}',
    "large": b'"bad":{"value":"%b","version":5}' % (b"x" * 200_000),
    "a number out of range": b'"bad":{"value":[1e999],"version":5}',
    "a number of many digits": b'"bad":{"value":1%b,"version":5}' % (b"0" * 5_000),
    "a version out of range": b'"bad":{"value":1,"version":9007199254740993}',
    "a version that is text": b'"bad":{"value":1,"version":"5"}',
    "a version that is infinite": b'"bad":{"value":1,"version":null}',
    "a long key": b'"%b":{"value":1,"version":5}' % (b"k" * 513),
    "no key": b'"":{"value":1,"version":5}',
}


def _entries(members: tuple[bytes, ...]) -> bytes:
    """Convert `"key":{…}` pairs to the array of entries in a `sync` frame."""
    keys = (member.split(b":", 1) for member in members)
    return b"[%b]" % b",".join(b'{"key":%b,%b' % (key, rest[1:]) for key, rest in keys)


def _frame(kind: bytes, data: bytes, number: int = 0) -> bytes:
    head = b'{"type":"%b","from":"p","data":' % kind
    return head + data + b',"timestamp":5,"ttl":0,"messageId":"%d","version":3}' % number


def by_sync(subject: Subject, *members: bytes) -> None:
    assert closed(subject.receive(1, _frame(b"sync", _entries(members)))) == {}


def by_long_sync(subject: Subject, *members: bytes) -> None:
    filler = (b'"filler":{"value":"%b","version":5}' % (b"x" * 100_000),) * 3
    by_sync(subject, *members, *filler)


def by_gossip(subject: Subject, *members: bytes) -> None:
    for number, member in enumerate(members):
        entry = _entries((member,))[1:-1]
        # Pass the frame as a string, like a WebSocket text message.
        assert closed(subject.receive(1, _frame(b"gossip", entry, number).decode())) == {}


def by_fetch(subject: Subject, *members: bytes) -> None:
    subject.wait(2.0)
    state = b'{"success":true,"state":{"nodeId":"p","version":3,"dataCount":3,"data":{%b}}}'
    answer(subject, state % b",".join(members))


@pytest.mark.parametrize("send", [by_sync, by_long_sync, by_gossip, by_fetch])
@pytest.mark.parametrize("bad", BAD.values(), ids=BAD.keys())
def test_invalid_entry_is_counted_and_other_entries_are_applied(
    bad: bytes, send: Callable[..., None]
) -> None:
    subject = Subject()
    subject.legacy(1, "p")
    send(subject, GOOD[0], bad, GOOD[1])
    held = {entry.key: entry.raw for entry in subject.node.entries()}
    held.pop("filler", None)
    assert held == {"before": '"é \U0001f600"'.encode(), "after": b"1"}
    assert subject.refused.total() == 1


def test_duplicate_key_in_fetched_legacy_state_keeps_later_entry() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    by_fetch(subject, b'"k":{"value":1,"version":5}', b'"k":{"value":2,"version":6}')
    assert subject.value("k") == b"2"


@pytest.mark.parametrize("field", ["apiEndpoint", "gossipEndpoint"])
@pytest.mark.parametrize(
    ("url", "bad"),
    [("http://p.example:3001", False), ("ws://p.example:3001/ws", False), ("p.example", True)],
)
def test_heartbeat_address_must_be_http_or_websocket_url(field, url, bad):
    frame = to_json(heartbeat("p", ttl=1, **{field: url}))
    assert decode(frame, Limits()).body.bad_address == bad


def decoded(signature):
    text = to_json({"key": "k", "version": 1, "value": 1, "signature": signature})
    return decode_entry(text, Limits())


@pytest.mark.parametrize("count", [1, 2])
def test_entry_keeps_one_or_two_signatures(count):
    assert decoded("A" * SIGNATURE_LENGTH * count).signature == "A" * SIGNATURE_LENGTH * count


@pytest.mark.parametrize(
    "signature",
    [
        "A" * (SIGNATURE_LENGTH - 1),
        "A" * (SIGNATURE_LENGTH + 1),
        "A" * SIGNATURE_LENGTH * 3,
        "!" * SIGNATURE_LENGTH,
        5,
    ],
    ids=["short", "long", "three", "not base64", "number"],
)
def test_malformed_signature_is_dropped_from_entry(signature):
    """A signature doesn't count towards the quota, so only a well-formed one may be kept."""
    entry = decoded(signature)
    assert entry.signature is None
    assert entry.raw == b"1"
