"""Key listings in a process other than the worker."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from gossip.core.events import KeyWrite
from gossip.rpc.remote import KEPT_STREAMS
from gossip.runtime.interfaces import STEP
from tests.support.fakes.node_interfaces import same_machine, socket_path
from tests.support.waiting import until

__all__ = ["socket_path"]


@pytest.mark.slow
async def test_concurrent_listings_return_all_keys_despite_limit_on_open_rpc_streams(
    socket_path: str,
) -> None:
    keys = [f"{number:04}" for number in range(2 * STEP)]
    async with same_machine(socket_path) as made:
        await made.interface.batch([KeyWrite(key, b"1") for key in keys])
        stream, opened = made.interface.client.stream, set[object]()

        async def counted(*arguments: object) -> AsyncIterator[object]:
            opened.add(mark := object())
            try:
                async for step in stream(*arguments):
                    yield step
            finally:
                opened.remove(mark)

        made.interface.client.stream = counted
        listings = [made.interface.entries() for _ in range(2 * KEPT_STREAMS)]
        firsts = await asyncio.gather(*map(anext, listings))
        assert len(opened) == KEPT_STREAMS
        for first, listing in zip(firsts, listings, strict=True):
            steps = [first, *[step async for step in listing]]
            assert [entry.key for step in steps for entry in step] == keys
        await until(lambda: not opened)


@pytest.mark.parametrize("socket_deleted", [False, True])
async def test_worker_sends_tombstones_only_if_listing_needs_them(
    socket_path: str, socket_deleted: bool
) -> None:
    async with same_machine(socket_path) as made:
        await made.interface.batch([KeyWrite(key, b"1") for key in "abc"])
        await made.interface.batch([KeyWrite.delete("b")])
        if socket_deleted:
            await asyncio.to_thread(Path(socket_path).unlink)
        for live, expected in ((True, "ac"), (False, "abc")):
            steps = made.interface.entries(live=live)
            assert "".join([entry.key async for step in steps for entry in step]) == expected
