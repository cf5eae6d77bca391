"""Property tests of the queue of entries that are waiting to be sent to each peer."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.core.limits import Limits
from gossip.core.machine.events import LinkId
from gossip.core.replica.entries import Entry
from gossip.core.spread.broadcast import BroadcastQueue
from gossip.core.wire.encoding import encode_entry
from tests.support.fuzzing.strategies import entries

pytestmark = pytest.mark.slow

links = st.integers(1, 3).map(LinkId)


@given(st.lists(st.tuples(entries, links), max_size=30), st.sets(links))
def test_broadcast_queue_keeps_one_entry_per_key_for_each_peer(
    added: list[tuple[Entry, LinkId]], writable: set[LinkId]
) -> None:
    outbox = BroadcastQueue(Limits(outbox_entries=2, outbox_bytes=100))
    model: dict[LinkId, dict[str, Entry]] = {}
    for entry, link in added:
        outbox.add(entry, 0, [link])
        model.setdefault(link, {})[entry.key] = entry
    for link, waiting in model.items():
        size = sum(map(len, map(encode_entry, waiting.values())))
        assert outbox.overflows(link) == (len(waiting) > 2 or size > 100)
    taken = {link: batch.entries for batch in outbox.take(writable) for link in batch.links}
    expected = {link: len(waiting) for link, waiting in model.items() if link in writable}
    assert {link: len(items) for link, items in taken.items()} == expected
