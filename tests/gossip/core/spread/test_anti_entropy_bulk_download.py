"""Tests that a node that is missing nearly all of a large set downloads it in key order."""

import pytest

from gossip.core.limits import Limits
from gossip.core.replica.entries import MAX_VERSION_LEAD, Entry
from gossip.core.spread import anti_entropy
from tests.support.core.core_harness import Subject, kinds, sent, stored
from tests.support.core.core_pair import LINK, Pair
from tests.support.core.frames import WALL, Frame, exchange, root

STATE = [Entry(f"key {number:03}", 1, b"1" if number % 7 else None) for number in range(100)]
KEYS = [entry.key for entry in STATE]


@pytest.fixture(autouse=True)
def _small_sets_are_copied(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(anti_entropy, "COPIED_FROM", 50)


def far_behind(*ours: Entry, theirs: list[Entry] = STATE) -> Pair:
    pair = Pair(limits=Limits(slice_entries=10))
    pair.differ(ours, theirs)
    return pair


def answer(pair: Pair, request: Frame) -> Frame:
    """Return the response to one request from the node that has all the data."""
    [frame] = sent(pair.theirs.receive(LINK, request), LINK)
    return frame


def begin(pair: Pair) -> Frame:
    """Begin a pull; return its first request for a page."""
    root_answer = exchange("0xpeer", "root", root=root(len(STATE)), answer=True)
    [request] = sent(pair.ours.receive(LINK, root_answer), LINK)
    [request] = sent(pair.ours.receive(LINK, answer(pair, request)), LINK)
    return request


def keys_travelled(pair: Pair) -> list[str]:
    return [key for key, _ in pair.travelled]


def test_empty_node_receives_each_entry_once_in_key_order() -> None:
    pair = far_behind()
    pair.round()
    assert keys_travelled(pair) == KEYS
    assert pair.equal


def test_node_with_half_of_data_receives_only_missing_entries() -> None:
    pair = far_behind(*STATE[::2])
    pair.round()
    assert sorted(keys_travelled(pair)) == KEYS[1::2]


def test_writes_made_on_peer_during_bulk_copy_are_fetched_afterwards() -> None:
    pair = far_behind()
    effects = pair.ours.receive(LINK, answer(pair, begin(pair)))
    pair.theirs.hold(Entry("a key before all others", 1, b"1"), Entry(KEYS[0], 2, b"2"))
    pair.deliver(effects, pair.ours)
    assert pair.equal


def test_bulk_copy_resumes_after_last_received_key_following_timeout() -> None:
    pair = far_behind()
    request = begin(pair)
    for _ in range(3):
        [request] = sent(pair.ours.receive(LINK, answer(pair, request)), LINK)
    pair.ours.wait(6.0)
    assert pair.ours.refused["pull-timeout"] == 1
    pair.round()
    assert keys_travelled(pair) == KEYS[30:]


def test_empty_page_ends_download_in_key_order_and_pull_sends_each_entry_once() -> None:
    pair = far_behind()
    request = begin(pair)
    del request["data"]["after"]
    effects = pair.ours.receive(LINK, answer(pair, request))
    assert (stored(effects), kinds(effects, LINK)) == ([], ["sketch-req"])
    pair.deliver(effects, pair.ours)
    assert sorted(keys_travelled(pair)) == KEYS


def test_valid_entries_are_still_pulled_after_whole_page_of_bulk_copy_is_rejected() -> None:
    refused = [Entry(f"ahead {number}", WALL + 2 * MAX_VERSION_LEAD, b"1") for number in range(20)]
    pair = far_behind(theirs=refused + STATE)
    pair.round()
    assert [entry.key for entry in pair.ours.node.entries()] == KEYS


def test_page_request_with_cursor_longer_than_key_limit_is_ignored() -> None:
    subject = Subject()
    subject.joined(1, "a")
    request = exchange("a", "page-req", ranges="AAA=", after="x" * (Limits().key + 1))
    assert sent(subject.receive(1, request)) == []
