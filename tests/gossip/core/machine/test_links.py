"""Tests of the table of open links, and of the choice between duplicate links to one peer."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.core.machine.events import Instant, LinkId
from gossip.core.machine.links import Link, Links

NOW = Instant(10.0, 0)


def joined(
    links: Links,
    number: int,
    peer: str = "b",
    *,
    dialed: bool = False,
    native: bool = True,
    anew: bool = False,
    join_id: str = "m",
) -> Link:
    link = links.open(LinkId(number), "ws://b/ws" if dialed else None, False, NOW)
    links.identify(link, peer)
    link.introduced = link.joined = True
    link.native, link.anew, link.join_id = native, anew, join_id
    return link


def survivor(links: Links, me: str = "a") -> int | None:
    chosen = links.settle_duplicates("b", me)
    return None if chosen is None else chosen.id


def best(links: Links) -> list[int]:
    return [link.id for link in links.best()]


def test_link_lookup_returns_none_once_link_is_closing() -> None:
    links = Links()
    link = links.open(LinkId(1), None, False, NOW)
    assert links.get(LinkId(1)) is link
    link.closing = True
    assert links.get(LinkId(1)) is None
    assert links.close(LinkId(1)) is link
    assert links.close(LinkId(1)) is None
    assert len(links) == 0


def test_peer_is_not_linked_when_all_links_are_closing_or_closed() -> None:
    links = Links()
    joined(links, 1)
    second = joined(links, 2)
    assert [link.id for link in links.to("b")] == [1, 2]
    second.closing = True
    links.close(LinkId(1))
    assert not links.linked("b")
    links.close(LinkId(2))
    assert links.to("b") == []


def test_links_are_not_duplicates_unless_peer_has_at_least_two_non_legacy_links() -> None:
    links = Links()
    joined(links, 1)
    assert survivor(links) is None
    joined(links, 2, native=False)
    assert survivor(links) is None
    assert survivor(Links()) is None


def test_link_does_not_count_as_duplicate_before_own_join_is_sent() -> None:
    links = Links()
    joined(links, 1)
    joined(links, 2, anew=True).introduced = False
    assert survivor(links) is None


def test_both_ends_keep_duplicate_link_with_greater_join_id() -> None:
    dialer, accepter = Links(), Links()
    for number, join_id in enumerate(("x", "y")):
        joined(dialer, number, "b", dialed=True, join_id=join_id)
    for number, join_id in enumerate(("y", "x")):
        joined(accepter, number, "a", join_id=join_id)
    ours, theirs = dialer.settle_duplicates("b", "a"), accepter.settle_duplicates("a", "b")
    assert ours is not None
    assert theirs is not None
    assert ours.join_id == theirs.join_id == "y"


def test_losing_duplicate_link_is_no_longer_used_for_sending() -> None:
    links = Links()
    winner, loser = joined(links, 1, dialed=True), joined(links, 2)
    links.settle_duplicates("b", "a")
    assert not loser.usable
    assert best(links) == [1]
    assert (winner.duplicate_of, loser.duplicate_of) == (None, winner.id)


def test_new_duplicate_link_with_greater_join_id_replaces_previous_winner() -> None:
    links = Links()
    first = joined(links, 1, join_id="1")
    second = joined(links, 2, join_id="2")
    assert survivor(links) == 2
    third = joined(links, 3, join_id="3")
    assert survivor(links) == 3
    assert first.duplicate_of == second.duplicate_of == third.id


def test_link_is_not_used_for_sending_before_peer_joins() -> None:
    links = Links()
    link = links.open(LinkId(1), None, False, NOW)
    links.identify(link, "b")
    assert best(links) == []


def test_link_is_not_used_for_sending_before_own_join_is_sent() -> None:
    links = Links()
    link = joined(links, 1)
    link.introduced = False
    assert best(links) == []
    link.introduced = True
    links.changed()
    assert best(links) == [1]


def test_newest_link_is_used_for_sending_to_legacy_peer() -> None:
    links = Links()
    joined(links, 2, native=False)
    joined(links, 3, "c")
    newest = joined(links, 4, native=False)
    assert best(links) == [3, 4]
    newest.closing = True
    links.changed()
    assert best(links) == [2, 3]


OPENED = Instant(1.0, 1)


Pair = tuple[str, str, bool]
"""Describes a link: the node that opened it, the ID of its `join`, and its `anew` flag."""


def kept_link(links: list[Pair], order: list[int], me: str, peer: str) -> int:
    """Return the index of the link that node `me` keeps if the links open in this order."""
    table = Links()
    for number, index in enumerate(order):
        dialer, join_id, anew = links[index]
        link = table.open(LinkId(number), "ws://x/ws" if dialer == me else None, False, OPENED)
        table.identify(link, peer)
        link.joined = link.native = link.introduced = True
        link.anew, link.join_id = anew, join_id
    chosen = table.settle_duplicates(peer, me)
    assert chosen is not None
    return order[chosen.id]


@pytest.mark.slow
@given(
    st.data(),
    st.lists(
        st.tuples(st.sampled_from(["a", "b"]), st.text(max_size=3), st.booleans()),
        min_size=2,
        max_size=5,
        unique_by=lambda link: link[1],
    ),
)
def test_both_ends_keep_same_duplicate_link(data: st.DataObject, links: list[Pair]) -> None:
    orders = st.permutations(range(len(links)))
    ours = kept_link(links, data.draw(orders), "a", "b")
    theirs = kept_link(links, data.draw(orders), "b", "a")
    assert ours == theirs
    best = [link for link in links if link[2]] or links
    assert links[ours] in best
    if any(dialer == "a" for dialer, *_ in best):
        assert links[ours][0] == "a"
