"""Key listings in a process other than the worker."""

import asyncio
from pathlib import Path

import pytest

from gossip.core.machine.events import KeyWrite
from gossip.core.replica.entries import Entry
from gossip.rpc.remote import LISTINGS_AT_ONCE
from gossip.runtime.interfaces import STEP
from gossip.runtime.scans import Scan
from tests.support.fakes.node_interfaces import same_machine, socket_path
from tests.support.waiting import DEADLINE, until

__all__ = ["socket_path"]


KEYS = [f"{number:04}" for number in range(2 * STEP)]


@pytest.mark.slow
async def test_each_of_many_open_listings_is_from_one_moment(socket_path: str, monkeypatch) -> None:
    monkeypatch.setattr("gossip.runtime.in_process.SNAPSHOT_TIME", DEADLINE)
    async with same_machine(socket_path) as made:
        await made.interface.batch([KeyWrite(key, b"1") for key in KEYS])
        listings = [made.interface.scan(Scan()) for _ in range(2 * LISTINGS_AT_ONCE)]
        firsts = await asyncio.gather(*map(anext, listings))
        await made.interface.batch([KeyWrite(key, b"2") for key in KEYS])
        for first, listing in zip(firsts, listings, strict=True):
            entries = first + [entry async for step in listing for entry in step]
            assert [(entry.key, entry.value) for entry in entries] == [(key, 1) for key in KEYS]


async def test_listing_resumes_after_worker_forgets_cursor(socket_path: str, monkeypatch) -> None:
    monkeypatch.setattr("gossip.rpc.server.MAX_CURSORS", 0)
    monkeypatch.setattr("gossip.runtime.in_process.STEP", STEP // 2)
    async with same_machine(socket_path) as made:
        await made.interface.batch([KeyWrite(key, b"1") for key in KEYS])
        listing = made.interface.scan(Scan())
        first = await anext(listing)
        await made.interface.batch([KeyWrite(key, b"2") for key in KEYS])
        entries = first + [entry async for step in listing for entry in step]
        assert [entry.key for entry in entries] == KEYS
        assert [entry.value for entry in entries] == [1] * STEP + [2] * STEP


async def test_worker_releases_abandoned_listing(socket_path: str, monkeypatch) -> None:
    released = asyncio.Event()

    async def endless(*_):
        try:
            while True:
                yield [Entry("k", 1, b"1")]
        finally:
            released.set()

    monkeypatch.setattr("gossip.rpc.server.CURSOR_TIME", 0.01)
    monkeypatch.setattr("gossip.runtime.in_process.InProcessNode.scan", endless)
    async with same_machine(socket_path) as made:
        await anext(made.interface.scan(Scan()))
        await until(released.is_set)


async def test_worker_sends_no_more_than_limit(socket_path: str) -> None:
    async with same_machine(socket_path) as made:
        await made.interface.batch([KeyWrite(key, b"1") for key in KEYS])
        steps = made.interface.scan(Scan(limit=2))
        assert [entry.key async for step in steps for entry in step] == KEYS[:2]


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
            steps = made.interface.scan(Scan(live=live))
            assert "".join([entry.key async for step in steps for entry in step]) == expected
