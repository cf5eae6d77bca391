"""The cache's behavior when the node is unavailable, or when other writes happen concurrently."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from types import SimpleNamespace
from typing import Any

import pytest
from django.core.exceptions import ImproperlyConfigured

from gossip import services
from gossip.cache import GossipCache, writes
from gossip.runtime import registry
from gossip.testing.engine import MemoryEngine
from tests.support.fakes.fake_node import FakeNode
from tests.support.fakes.runtime_fakes import MemoryJournal
from tests.support.waiting import DEADLINE, until

cache = GossipCache("", {"KEY_PREFIX": "p"})

READING: dict[str, tuple[Any, ...]] = {
    **dict.fromkeys(("get", "has_key", "touch", "delete", "incr", "decr"), ("k",)),
    **dict.fromkeys(("incr_version", "decr_version"), ("k",)),
    **dict.fromkeys(("get_or_set", "add"), ("k", 1)),
    **dict.fromkeys(("get_many", "delete_many"), (["k"],)),
    "clear": (),
}
ALL = READING | {"set": ("k", 1), "set_many": ({"k": 1},)}


def both(name: str) -> list[Callable[[], Awaitable[Any]]]:
    return [
        lambda: getattr(cache, f"a{name}")(*ALL[name]),
        lambda: asyncio.to_thread(getattr(cache, name), *ALL[name]),
    ]


@pytest.fixture
async def fake() -> AsyncIterator[FakeNode]:
    node: Any = SimpleNamespace(interface=FakeNode())
    registry.register(node)
    yield node.interface
    registry.unregister(node)


@pytest.fixture
async def journal() -> AsyncIterator[MemoryJournal]:
    """The journal of an in-memory node. Set `held` to delay its commits."""
    journal = MemoryJournal()
    engine = MemoryEngine(journal)
    registry.register(engine)
    yield journal
    registry.unregister(engine)
    journal.held = False
    journal.release()
    await engine.finish()


@pytest.mark.parametrize("name", ALL)
async def test_every_cache_method_raises_if_no_node_is_running(name: str) -> None:
    for call in both(name):
        with pytest.raises(services.NoEngine):
            await call()


@pytest.mark.parametrize("name", READING)
async def test_missing_key_raises_unavailable_while_node_is_catching_up(
    fake: FakeNode, name: str
) -> None:
    fake.fall_behind()
    for call in both(name):
        with pytest.raises(services.Unavailable):
            await call()
    fake.catch_up()
    assert await fake.held() == []


@pytest.mark.parametrize("name", ["set", "set_many", "add", "get_or_set"])
async def test_rejected_write_raises_write_refused(fake: FakeNode, name: str) -> None:
    fake.refusal = services.WriteRefused("quota")
    for call in both(name):
        with pytest.raises(services.WriteRefused, match="quota"):
            await call()


PLAIN_READS = {"get": 1, "has_key": True, "get_many": {"k": 1}, "get_or_set": 1}


@pytest.mark.parametrize("name", PLAIN_READS)
async def test_sync_reads_work_in_node_event_loop(journal: MemoryJournal, name: str) -> None:
    await cache.aset("k", 1)
    assert getattr(cache, name)(*ALL[name]) == PLAIN_READS[name]


@pytest.mark.parametrize("name", [name for name in ALL if name not in PLAIN_READS])
async def test_sync_writes_in_node_event_loop_raise_runtime_error(
    journal: MemoryJournal, name: str
) -> None:
    await cache.aset("k", 1)
    with pytest.raises(RuntimeError, match=r"await a\w+\(\) instead"):
        getattr(cache, name)(*ALL[name])


async def test_incr_gives_up_after_max_conflicting_attempts(
    fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writes, "MAX_ATTEMPTS", 3)
    await cache.aset("k", 1)
    fake.refusal = services.WriteRefused("condition")
    with pytest.raises(services.WriteRefused, match="failed 3 times, because other writes"):
        await cache.aincr("k")


async def overtaken(journal: MemoryJournal, call: Awaitable[Any]) -> Any:
    """Run `call` while a competing write of the value 10 is waiting to be committed."""
    journal.held = True
    other = asyncio.create_task(services.aset("p/k", 10))
    await until(lambda: journal.waiting)
    ours = asyncio.ensure_future(call)
    async with asyncio.timeout(DEADLINE):
        while len(journal.waiting) == 1 and not (await services.aoverview()).stats.writes_refused:
            await asyncio.sleep(0)
    journal.held = False
    journal.release()
    await other
    return await ours


async def test_get_or_set_returns_value_of_earlier_concurrent_write(journal: MemoryJournal) -> None:
    assert await overtaken(journal, cache.aget_or_set("k", 1)) == 10


@pytest.mark.parametrize(
    ("name", "expected"),
    [("aincr", {"p/k": 11}), ("atouch", {"p/k": 10}), ("aincr_version", {"p/:2:k": 10})],
)
async def test_read_modify_write_methods_do_not_lose_concurrent_write(
    journal: MemoryJournal, name: str, expected: dict[str, int]
) -> None:
    await cache.aset("k", 1)
    await overtaken(journal, getattr(cache, name)("k"))
    assert {entry.key: entry.data async for entry in services.aentries()} == expected


@pytest.mark.parametrize("name", sorted(ALL.keys() - {"get", "has_key", "get_many"}))
async def test_every_write_method_fails_if_required_number_of_replicas_is_unavailable(
    journal: MemoryJournal, name: str
) -> None:
    careful = GossipCache("", {"KEY_PREFIX": "p", "OPTIONS": {"copies": 2}})
    if name not in {"add", "get_or_set"}:
        await cache.aset("k", 1)
    before = await services.aget("p/k")
    # The write fails because an in-memory node has no peer to store the second copy.
    with pytest.raises(services.WriteRefused, match="2 copies"):
        await getattr(careful, f"a{name}")(*ALL[name])
    with pytest.raises(services.WriteRefused, match="2 copies"):
        await asyncio.to_thread(getattr(careful, name), *ALL[name])
    assert await services.aget("p/k") == before


async def test_incr_is_not_retried_if_replication_of_write_is_unconfirmed(fake: FakeNode) -> None:
    await cache.aset("k", 1)
    fake.refusal = services.WriteUnconfirmed(1)
    with pytest.raises(services.WriteUnconfirmed):
        await cache.aincr("k")


@pytest.mark.parametrize("options", [{"copies": 0}, {"COPIES": "most"}])
def test_invalid_copies_option_raises_improperly_configured(options: dict[str, object]) -> None:
    with pytest.raises(ImproperlyConfigured, match="copies"):
        GossipCache("", {"OPTIONS": options})
