"""A listing that began during the initial sync never passes as complete."""

import pytest

from gossip import services
from gossip.core.errors import Unsure
from gossip.core.replica.entries import Entry
from gossip.services.reads import Listing, aslices_of

FIRST = Entry("a", 1, b"1")


@pytest.fixture(autouse=True)
def catches_up_during_listing(fake):
    async def entries(*_, **__):
        fake.hold(Entry("b", 1, b"1"))
        fake.catch_up()
        yield [FIRST]

    fake.fall_behind()
    fake.entries = entries


async def test_listing_is_refused_although_node_would_catch_up_before_last_key():
    with pytest.raises(Unsure, match="catching up"):
        _ = [entry async for entry in services.aentries()]


async def test_partial_listing_returns_keys_received_so_far():
    assert [step async for step in aslices_of(Listing(partial=True))] == [[FIRST]]
