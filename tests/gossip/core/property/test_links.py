"""When two nodes have several links to each other, both choose the same link to keep."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.core.machine.events import Instant, LinkId
from gossip.core.machine.links import Links

pytestmark = pytest.mark.slow

NOW = Instant(1.0, 1)


Pair = tuple[str, str, bool]
"""Describes a link: the node that opened it, the ID of its `join`, and its `anew` flag."""


def survivor(links: list[Pair], order: list[int], me: str, peer: str) -> int:
    """Return the index of the link that node `me` keeps if the links open in this order."""
    table = Links()
    for number, index in enumerate(order):
        dialer, join_id, anew = links[index]
        link = table.open(LinkId(number), "ws://x/ws" if dialer == me else None, False, NOW)
        table.identify(link, peer)
        link.joined = link.native = link.introduced = True
        link.anew, link.join_id = anew, join_id
    chosen = table.settle_duplicates(peer, me)
    assert chosen is not None
    return order[chosen.id]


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
    ours = survivor(links, data.draw(orders), "a", "b")
    theirs = survivor(links, data.draw(orders), "b", "a")
    assert ours == theirs
    best = [link for link in links if link[2]] or links
    assert links[ours] in best
    if any(dialer == "a" for dialer, *_ in best):
        assert links[ours][0] == "a"
