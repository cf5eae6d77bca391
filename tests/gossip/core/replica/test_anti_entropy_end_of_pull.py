"""Tests for the frames that a node sends at the end of a pull."""

from gossip.core.limits import Limits
from gossip.core.spread import anti_entropy
from tests.support.core.core_pair import LINK, Pair
from tests.support.core.frames import entry, exchange, root


def pull(pair, count):
    """Make our node pull from a peer that has `count` entries, and return the messages."""
    pair.differ([], [entry(f"key {number:02}") for number in range(count)])
    invitation = exchange("0xpeer", "root", root=root(count), answer=True)
    pair.deliver(pair.ours.receive(LINK, invitation), pair.ours)
    return [frame["data"] for frame in pair.frames]


def test_root_hash_is_not_sent_after_pull_that_made_data_equal():
    pair = Pair()
    messages = pull(pair, 3)
    assert pair.equal
    assert messages[-1]["x"] == "page"


def test_bulk_copy_requests_nothing_beyond_last_page(monkeypatch):
    monkeypatch.setattr(anti_entropy, "COPIED_FROM", 10)
    pair = Pair(limits=Limits(slice_entries=10))
    pages = [each for each in pull(pair, 25) if each["x"] == "page"]
    assert [len(each["entries"]) for each in pages] == [10, 10, 5]
