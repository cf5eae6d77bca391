"""Fake legacy nodes replicate as slowly as five real ones did when measured in a full mesh.

The measurements were in seconds. The tests count gossip rounds instead, so that a busy machine
doesn't affect the result.
"""

from collections.abc import Iterable

import pytest

from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.double.settings import Timers
from tests.compatibility.interop.raw import mesh
from tests.support.waiting import until

pytestmark = pytest.mark.full

FAST = Timers().scaled(1 / 100)


def keys(peers: Iterable[Double]) -> list[int]:
    return [len(peer.node.state.entries) for peer in peers]


async def rounds(peer: Double, count: int) -> None:
    """Wait until this peer has started `count` more gossip rounds."""
    end = peer.node.stats.rounds + count
    await until(lambda: peer.node.stats.rounds >= end)


async def test_single_write_reaches_all_legacy_nodes_within_three_rounds() -> None:
    async with mesh(5, FAST) as peers:
        writer = peers[0]
        before = writer.node.stats.rounds
        writer.set("k", 1)
        assert keys(peers) == [1, 0, 0, 0, 0]
        await until(lambda: writer.node.stats.rounds > before)
        await until(lambda: keys(peers) == [1] * 5)
        assert writer.node.stats.rounds - before <= 3


async def test_100_keys_need_more_than_five_minutes_to_reach_all_legacy_nodes() -> None:
    async with mesh(5, FAST) as peers:
        for index in range(100):
            peers[0].set(f"k{index}", index)
        await rounds(peers[0], 12)  # one minute
        assert max(keys(peers[1:])) < 50
        await rounds(peers[0], 48)  # after five minutes, real nodes had 78–85 keys
        assert all(70 <= known <= 95 for known in keys(peers[1:])), keys(peers)
