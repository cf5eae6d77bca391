import runpy
from itertools import permutations
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import MAX_VERSION, Entry
from gossip.models import PeerRow
from gossip.stores import rows
from gossip.stores.entry_row import entry_to_row
from gossip.stores.integrity import entry_from_row
from gossip.stores.loading import begin_epoch, load_peers
from gossip.stores.rows import (
    delete_peers,
    lock_epoch,
    stored_epoch,
    upsert_entries,
    upsert_peers,
)
from tests.gossip.stores.databases import stored

ASCENDING = (
    Entry("k", 1, b'"b"'),
    Entry("k", 2, b'"a"'),
    Entry("k", 3, b'"a"'),
    Entry("k", 3, b'"a"', expires_at=9_000),
    Entry("k", 3, b'"a"', expires_at=8_000),
    Entry("k", 3, None),
    Entry("k", 3, None, expires_at=9_000),
    Entry("k", 4, b"null"),
)
"""Entries for the same key, each of which wins over those before it."""

entries = st.builds(
    Entry,
    key=st.text(min_size=1, max_size=20),
    version=st.integers(1, MAX_VERSION),
    raw=st.none() | st.sampled_from([b"null", b"0", b'"\xc3\xa4\\u0000"', b'{"a":[1.5,true]}']),
    expires_at=st.none() | st.integers(1, MAX_VERSION),
    timestamp=st.integers(0, MAX_VERSION),
    origin=st.none() | st.text(max_size=5),
)


@pytest.mark.slow
@given(entries)
def test_entry_round_trips_through_row_with_hashes(entry: Entry) -> None:
    back = entry_from_row(entry_to_row(entry))
    assert (back, back.timestamp, back.origin) == (entry, entry.timestamp, entry.origin)
    assert back._hashes == entry.hashes()


@pytest.mark.parametrize(
    "key", ["K", "k", " k", "ä", "a\u0308", "a\x00b", "\x00", "a\x01\x00\x01\x02", "%s", "'", "😀"]
)
def test_keys_are_stored_byte_for_byte(either: str, key: str) -> None:
    others = [Entry(other, 1, b"0") for other in ("a", "b", "a\x00c")]
    upsert_entries(either, [*others, Entry(key, 1, b"1")])
    assert sorted(entry.key for entry in stored(either)) == sorted([key, "a", "b", "a\x00c"])
    assert [entry.raw for entry in stored(either) if entry.key == key] == [b"1"]


def test_upsert_keeps_winning_entry_in_either_order(either: str) -> None:
    pairs = list(permutations(range(len(ASCENDING)), 2))
    keyed = [
        [
            replace(ASCENDING[place], key=f"{first}-{second}", _hashes=None)
            for place in (first, second)
        ]
        for first, second in pairs
    ]
    upsert_entries(either, [first for first, _ in keyed])
    upsert_entries(either, [second for _, second in keyed])
    assert {entry.key: entry for entry in stored(either)} == {
        f"{first}-{second}": keyed[number][second > first]
        for number, (first, second) in enumerate(pairs)
    }


@pytest.mark.slow
def test_bulk_upsert_gives_same_result_as_single_upserts(either: str) -> None:
    rng = Random(1)
    chosen = [(rng.choice(ASCENDING), rng.randrange(60), time) for time in range(350)]

    def under(prefix: str) -> list[Entry]:
        return [
            replace(entry, key=f"{prefix}{number}", timestamp=time, _hashes=None)
            for entry, number, time in chosen
        ]

    def rows(prefix: str) -> list[tuple[object, ...]]:
        found = (entry for entry in stored(either) if entry.key.startswith(prefix))
        return [(entry.key[1:], entry.rank, entry.timestamp) for entry in found]

    singly = sum(upsert_entries(either, [entry]) for entry in under("a"))
    assert upsert_entries(either, under("b")) == singly
    assert rows("b") == rows("a")


def test_equal_versions_are_decided_by_the_value_hash(either: str) -> None:
    rivals = [Entry("k", 5, str(number).encode()) for number in range(20)]
    upsert_entries(either, rivals)
    assert stored(either) == [max(rivals, key=lambda entry: entry.value_hash)]


def test_storing_the_same_entry_again_changes_nothing(either: str) -> None:
    upsert_entries(either, [Entry("k", 5, b"1", timestamp=1)])
    upsert_entries(either, [Entry("k", 5, b"1", timestamp=2)])
    assert [entry.timestamp for entry in stored(either)] == [1]


def test_a_newer_peer_record_replaces_the_stored_one(either: str) -> None:
    bare = PeerRecord(node_id="b", last_seen=1)
    full = PeerRecord(
        node_id="a",
        public_key="0x1",
        gossip_endpoint="ws://a/ws",
        api_endpoint="http://a",
        region="r",
        capabilities=("gx1", "x"),
        version="1.0.0",
        incarnation=7,
        last_seen=9,
    )
    upsert_peers(either, [PeerRecord(node_id="a"), bare])
    upsert_peers(either, [full])
    assert load_peers(alias=either) == (full, bare)


def test_deleting_a_peer_leaves_the_others(either: str) -> None:
    upsert_peers(either, [PeerRecord(node_id="a"), PeerRecord(node_id="b")])
    delete_peers(either, ["a", "unknown"])
    assert [peer.node_id for peer in load_peers(alias=either)] == ["b"]


def test_lock_epoch_fails_unless_epoch_matches(either: str) -> None:
    assert not lock_epoch(either, 0)
    assert stored_epoch(either) is None
    epoch = begin_epoch("me", 1, alias=either).epoch
    for other in (epoch - 1, epoch + 1):
        assert not lock_epoch(either, other)
    assert stored_epoch(either) == epoch
    assert begin_epoch("me", 2, alias=either)[:2] == (2, epoch + 1)


def test_sqlite_sorts_keys_as_python_does(alias: str) -> None:
    keys = [
        "b",
        "B",
        "a b",
        "ab",
        "a-c",
        "a",
        "ä",
        "z",
        "😀",
        "\ufffd",
        "a\x00",
        "a\x01",
        "a\x02",
        "\x00",
    ]
    upsert_entries(alias, [Entry(key, 1, b"0") for key in keys])
    assert [entry.key for entry in stored(alias)] == sorted(keys)


def test_upsert_keeps_entry_with_version_far_in_future(either: str) -> None:
    future = Entry("k", 2**52, b"2")
    assert upsert_entries(either, [future]) == 1
    assert upsert_entries(either, [Entry("k", 1_700_000_000_000, b"1")]) == 0
    assert stored(either) == [future]


def test_member_field_without_column_does_not_break_saving_or_loading(alias, monkeypatch):
    class WithNewField(PeerRecord, frozen=True, kw_only=True):
        added: int = 0

    monkeypatch.setattr("gossip.core.members.record.PeerRecord", WithNewField)
    module = runpy.run_path(rows.__file__)
    member = WithNewField(node_id="a", public_key="k", added=7)
    module["upsert_peers"](alias, [member])
    [row] = PeerRow.objects.using(alias).values(*module["PEER_COLUMNS"])
    assert module["peer_from_row"](row) == replace(member, added=0)
