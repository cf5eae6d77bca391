"""The watches of a process that does not run the node."""

from gossip.core.replica.entries import Entry
from gossip.runtime.watch import Interest
from tests.rpc.test_remote import World, alias, world
from tests.support.runtime import until

__all__ = ["alias", "world"]


async def test_watchers_share_one_copy_of_a_change(world: World) -> None:
    first, second = [
        await world.remote.watch(Interest(key="k"), None, world.remote.loop) for _ in range(2)
    ]
    world.node.hold(Entry("k2", 1, b"1"), Entry("k", 1, b"1"))
    await until(lambda: first.has_changes and second.has_changes)
    [[one], [other]] = await first.batch(), await second.batch()
    assert one.subject == "k"
    assert one is other
    await world.stop()
