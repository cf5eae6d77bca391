"""Listings during which keys expire, or during which the initial sync ends."""

import pytest

from gossip import services
from gossip.core.errors import Unsure
from gossip.core.replica.entries import Entry
from gossip.runtime.timers import instant
from gossip.services.reads import Listing, aslices_of
from tests.support.waiting import until

LASTING = Entry("lasting", 1, b"1")


@pytest.mark.parametrize("earlier_chunks", [0, 1])
async def test_listing_omits_entry_that_arrives_expired_after_listing_began(fake, earlier_chunks):
    """The listing must omit these keys, because no watcher may hear of their end."""

    async def entries(*_, **__):
        for _ in range(earlier_chunks):
            yield [LASTING]
        expiry = instant().wall + 1
        await until(lambda: instant().wall > expiry)
        yield [Entry("short", 1, b"1", expires_at=expiry)]

    fake.entries = entries
    assert [entry async for entry in services.aentries()] == [LASTING] * earlier_chunks


FIRST = Entry("a", 1, b"1")


@pytest.fixture
def catches_up_during_listing(fake):
    async def entries(*_, **__):
        fake.hold(Entry("b", 1, b"1"))
        fake.catch_up()
        yield [FIRST]

    fake.fall_behind()
    fake.entries = entries


@pytest.mark.usefixtures("catches_up_during_listing")
async def test_listing_is_refused_although_node_would_catch_up_before_last_key():
    with pytest.raises(Unsure, match="catching up"):
        _ = [entry async for entry in services.aentries()]


@pytest.mark.usefixtures("catches_up_during_listing")
async def test_partial_listing_returns_keys_received_so_far():
    assert [step async for step in aslices_of(Listing(partial=True))] == [[FIRST]]
