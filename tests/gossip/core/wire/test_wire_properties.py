"""Property tests that messages survive a round trip through encoding and decoding."""

from random import Random

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import Raw

from gossip.core.errors import EntryFault, FrameFault
from gossip.core.fields import WIDTH, to_json
from gossip.core.limits import Limits
from gossip.core.members.record import NATIVE, NodeKey, PeerRecord
from gossip.core.replica.canonical_json import normalise
from gossip.core.replica.digests import MODULUS, PARTS, Root
from gossip.core.replica.entries import MAX_VERSION, Entry
from gossip.core.roster.member import Verdict, read_row
from gossip.core.wire.decoding import decode, decode_entry
from gossip.core.wire.encoding import Encoder, encode_entry, framed
from gossip.core.wire.messages import (
    Ack,
    Body,
    Cells,
    Entries,
    EntryPage,
    Exchange,
    Greeting,
    Join,
    PageRequest,
    Ping,
    RootExchange,
    Roots,
    Round,
    SketchRequest,
)
from tests.support.core.core_harness import config
from tests.support.fuzzing.strategies import received, texts, value_texts

pytestmark = pytest.mark.slow

LIMITS = Limits(depth=64)
KEY = NodeKey(b"k" * 32)
names = texts.filter(bool)
versions = st.integers(1, MAX_VERSION)
roots = st.builds(
    Root,
    st.integers(0, 10**7),
    st.integers(0, MODULUS - 1).map("{:x}".format),
    st.integers(0, 2**53 - 1),
)
both_roots = st.builds(Roots, st.none() | roots, st.none() | roots)
entries = st.builds(
    Entry,
    names,
    versions,
    st.none() | value_texts.map(lambda text: normalise(text, LIMITS)),
    st.none() | versions,
    versions,
    st.none() | names,
)
records = st.builds(
    PeerRecord,
    node_id=names,
    public_key=texts,
    gossip_endpoint=st.none() | st.just("ws://a.example/ws"),
    api_endpoint=st.none() | st.just("http://a.example"),
    region=texts,
    capabilities=st.lists(names, max_size=3).map(lambda each: (NATIVE, *each)),
    version=texts,
    node_key=st.just(KEY.public),
    incarnation=st.integers(1, 2**51 - 1),
)


def encoder() -> Encoder:
    return Encoder(config().node_id, config().limits.frame_sent, Random(1), lambda: (5, 6))


def said(exchange: Exchange) -> Body:
    """Encode and decode an exchange, checking that the result is the same for both sets."""
    about = [decode(framed(exchange, name), LIMITS) for name in ("data", "members")]
    assert [message.about for message in about] == ["data", "members"]
    assert about[0].body == about[1].body
    return about[0].body


elements = st.binary(min_size=WIDTH, max_size=WIDTH)


@given(entries)
def test_entry_round_trips(entry: Entry) -> None:
    copy = decode_entry(encode_entry(entry), LIMITS)
    assert copy == entry
    assert (copy.timestamp, copy.origin) == (entry.timestamp, entry.origin)
    assert (copy.hash, copy.raw) == (entry.hash, entry.raw)


@given(st.lists(entries, max_size=5), st.none() | st.integers(0, 255))
def test_sync_frame_round_trips(each: list[Entry], hops: int | None) -> None:
    texts = [encode_entry(entry) for entry in each]
    frames = list(encoder().sync(texts, hops))
    assert len(frames) == min(1, len(each))
    for frame in frames:
        assert decode(frame, LIMITS).body == Entries(tuple(texts), hops)


@given(records, st.sampled_from(Verdict), versions)
def test_membership_entry_round_trips(record: PeerRecord, verdict: Verdict, until: int) -> None:
    text = to_json(KEY.seal(record))
    version, ends = 4 * record.incarnation + verdict, until if verdict else None
    written = Entry(record.node_id, version, text, ends, 5)
    assert read_row(encode_entry(written)) == (written, record)


@given(records, both_roots, st.booleans())
def test_join_round_trips(record: PeerRecord, roots: Roots, anew: bool) -> None:
    row = Entry(record.node_id, 4 * record.incarnation, to_json(KEY.seal(record)), None, 5)
    frame = encoder().join(record, row, roots, Greeting(), anew=anew)
    said = msgspec.structs.replace(record, node_key="", incarnation=0)
    assert decode(frame, LIMITS).body == Join(said, encode_entry(row), roots, anew, timestamp=5)


@given(both_roots)
def test_gossip_round_message_round_trips(roots: Roots) -> None:
    assert decode(framed(Round(5, *roots)), LIMITS).body == Round(5, *roots)


@given(roots, st.booleans())
def test_root_hash_message_round_trips(root: Root, answer: bool) -> None:
    assert said(RootExchange(root, answer)) == RootExchange(root, answer)


@given(st.just("") | names, st.just("") | names)
def test_ping_and_ack_round_trip(target: str, asker: str) -> None:
    for probe in (Ping(target, asker), Ack(target, asker)):
        assert said(probe) == probe


@given(st.lists(entries, max_size=3), st.just(b"") | elements)
def test_entry_page_round_trips(each: list[Entry], following: bytes) -> None:
    page = EntryPage(tuple(Raw(encode_entry(entry)) for entry in each), following)
    assert said(page) == page


@given(
    st.builds(PageRequest, st.binary(min_size=2, max_size=PARTS), st.just(b"") | elements, elements)
)
def test_page_and_digest_requests_round_trip(request: PageRequest) -> None:
    assert said(request) == request
    assert said(SketchRequest()) == SketchRequest()


@given(st.binary(min_size=PARTS * WIDTH, max_size=PARTS * WIDTH), roots)
def test_set_digest_round_trips(cells: bytes, root: Root) -> None:
    assert said(Cells(cells, root)) == Cells(cells, root)


@given(received)
def test_arbitrary_input_decodes_or_raises_frame_fault(data: str | bytes) -> None:
    frame = data if isinstance(data, bytes) else data.encode("utf-8", "surrogatepass")
    try:
        message = decode(frame, LIMITS)
    except FrameFault:
        return
    if isinstance(message.body, Entries):
        for item in message.body.items:
            _read_entry(item)


def _read_entry(item: bytes) -> None:
    try:
        entry = decode_entry(item, LIMITS)
    except EntryFault:
        return
    assert decode_entry(encode_entry(entry), LIMITS) == entry
