"""Deleting a key that is missing, or whose stored entry is damaged."""

import pytest

from gossip import services
from gossip.core.errors import Unavailable, Unsure, WriteRefused
from gossip.core.replica.entries import Entry
from gossip.runtime.write_queue import Written

EXPIRED = Entry("k", 1, b"1", expires_at=5)
TOMBSTONE = Entry("k", 9, None)


async def effect_of_delete():
    with pytest.raises(services.UnknownKey) as raised:
        await services.adelete("k")
    return raised.value.effect


@pytest.mark.parametrize(
    ("before", "after", "effect"),
    [
        ([], [], "none"),
        ([], [TOMBSTONE], "applied"),
        ([], [Entry("k", 9, b"1")], "unknown"),
        ([EXPIRED], [], "none"),
        ([EXPIRED], [TOMBSTONE], "applied"),
        ([EXPIRED], [EXPIRED.ended()], "unknown"),
    ],
    ids=["skipped", "stored", "written again", "still expired", "replaced", "ended by expiry"],
)
async def test_effect_depends_on_how_entry_changed(fake, before, after, effect):
    async def batch(*_):
        fake.hold(*after)
        return Written([], None)

    fake.hold(*before)
    fake.batch = batch
    assert await effect_of_delete() == effect


@pytest.mark.parametrize(
    ("name", "value"),
    [("unavailable", Unavailable("there is no worker")), ("stale", "worker")],
    ids=["unavailable", "stale"],
)
async def test_effect_is_unknown_if_worker_stops_after_delete(fake, name, value):
    async def batch(*_):
        setattr(fake, name, value)
        return Written([], None)

    fake.batch = batch
    assert await effect_of_delete() == "unknown"


async def test_delete_of_missing_key_owned_by_another_node_has_no_effect(fake):
    fake.refusal = WriteRefused("owner", "the key belongs to another node", "k")
    assert await effect_of_delete() == "none"


async def test_other_refusal_of_delete_is_raised(fake):
    fake.refusal = WriteRefused("quota", "the quota is used up", "k")
    with pytest.raises(WriteRefused, match="quota"):
        await services.adelete("k")


async def test_damaged_key_can_be_deleted(fake):
    fake.unavailable = Unsure("damaged", "the stored entry is damaged")
    await services.adelete("k")
    fake.unavailable = None
    [entry] = await fake.held()
    assert entry.deleted
