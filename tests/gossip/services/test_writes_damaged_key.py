"""The deletion of a key whose stored entry is damaged."""

from gossip import services
from gossip.core.errors import Unsure


async def test_damaged_key_can_be_deleted(fake):
    fake.unavailable = Unsure("damaged", "the stored entry is damaged")
    await services.adelete("k")
    fake.unavailable = None
    [entry] = await fake.held()
    assert entry.deleted
