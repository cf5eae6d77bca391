"""A listing omits keys that expire while it waits, because no watcher may hear of their end."""

import pytest

from gossip import services
from gossip.core.replica.entries import Entry
from gossip.runtime.timers import instant
from tests.support.waiting import until

LASTING = Entry("lasting", 1, b"1")


@pytest.mark.parametrize("earlier_chunks", [0, 1])
async def test_listing_omits_entry_that_arrives_expired_after_listing_began(fake, earlier_chunks):
    async def entries(*_, **__):
        for _ in range(earlier_chunks):
            yield [LASTING]
        expiry = instant().wall + 1
        await until(lambda: instant().wall > expiry)
        yield [Entry("short", 1, b"1", expires_at=expiry)]

    fake.entries = entries
    assert [entry async for entry in services.aentries()] == [LASTING] * earlier_chunks
