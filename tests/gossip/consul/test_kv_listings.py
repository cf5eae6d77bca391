"""What listings read from a real engine, directly and from another process."""

from itertools import batched
from types import SimpleNamespace

import pytest

from gossip import services
from gossip.api import scopes
from gossip.conf.tokens import Rights
from gossip.core.node import Node
from gossip.dashboard import folders
from gossip.dashboard.queries import PageParams
from gossip.runtime import registry
from gossip.runtime.in_process import InProcessNode
from gossip.runtime.scans import Scan
from gossip.runtime.timers import instant
from gossip.services import Write, reads
from tests.support.fakes.node_interfaces import in_process, same_machine, socket_path
from tests.support.waiting import DEADLINE

__all__ = ["socket_path"]


@pytest.fixture(params=["in_process", "same_machine"])
async def node(request, socket_path, monkeypatch):
    monkeypatch.setattr("gossip.runtime.in_process.SNAPSHOT_TIME", DEADLINE)
    async with in_process() if request.param == "in_process" else same_machine(socket_path) as made:
        registry.unregister(registry.registered())
        registry.register(handle := SimpleNamespace(interface=made.interface))
        yield handle
        registry.unregister(handle)


@pytest.fixture
def client(node, configure):
    return configure()


@pytest.fixture
def read(monkeypatch):
    """The keys that listings have taken from the core."""
    keys, entries = [], Node.entries

    def counted(*arguments, **options):
        for entry in entries(*arguments, **options):
            keys.append(entry.key)
            yield entry

    monkeypatch.setattr(Node, "entries", counted)
    return keys


async def store(keys, value=1, **options):
    for part in batched(keys, 1_000, strict=False):
        await services.abatch(Write(key, value, **options) for key in part)


def advance_callers_clock(monkeypatch, minutes):
    """Let keys expire on their way from the node to the caller."""
    later = SimpleNamespace(wall=instant().wall + minutes * 60_000)
    monkeypatch.setattr(reads, "instant", lambda: later)


async def test_page_reads_only_its_own_keys(node, client, read):
    await store(f"{number:03}" for number in range(50))
    assert (await client.get("/gossip/data?limit=2&after=007")).json()["data"].keys() == {
        "008",
        "009",
    }
    assert read == ["008", "009"]


async def test_page_is_filled_if_keys_expire_on_their_way(node, monkeypatch):
    await store("abd", ttl=60)
    await store("cefg")
    advance_callers_clock(monkeypatch, 2)
    assert [entry.key async for entry in services.aentries(limit=3)] == ["c", "e", "f"]


@pytest.mark.parametrize("name", ["k", "\U0010ffff\U0010ffff"])
async def test_folder_listings_skip_contents_of_folders(node, client, read, name):
    await store(["c", *(f"{folder}/{name}{number}" for folder in "abd" for number in range(300))])
    assert (await client.get("/v1/kv/?keys&separator=/")).json() == ["a/", "b/", "c", "d/"]
    page = await folders.page(PageParams("keys"), 0)
    assert [link.text for link in page.folders] == ["a/", "b/", "d/"]
    assert len(read) < 150


@pytest.mark.parametrize("size", [2, 16, 17, 40])
async def test_folder_listing_reads_few_keys_for_each_chunk(node, read, size):
    folders = [f"{number:03}/" for number in range(8_000 // size)]
    await store(f"{folder}{number:02}" for folder in folders for number in range(size))
    listed, most = [], 0
    async for step in node.interface.scan(Scan(live=True, separator="/")):
        listed += [entry.key for entry in step]
        most = max(most, len(read))
        read.clear()
    assert listed == sorted(f"{folder}00" for folder in folders)
    assert most < 3_500 or not isinstance(node.interface, InProcessNode)


async def test_folder_is_listed_if_its_first_key_expires_on_its_way(node, client, monkeypatch):
    await store(["a/1"], ttl=60)
    await store(["a/2"])
    advance_callers_clock(monkeypatch, 2)
    assert (await client.get("/v1/kv/?keys&separator=/")).json() == ["a/"]


async def test_expired_keys_neither_count_nor_make_folder(node, client, monkeypatch):
    await store(["a/1", "b/1"], ttl=60)
    await store(["b/2", "c"])
    later = SimpleNamespace(wall=instant().wall + 120_000)
    monkeypatch.setattr("gossip.runtime.scans.instant", lambda: later)
    advance_callers_clock(monkeypatch, 2)
    assert (await client.get("/v1/kv/?keys&separator=/")).json() == ["b/", "c"]
    assert (await client.get("/gossip/data?limit=1")).json()["data"] == {"b/2": 1}


async def test_scoped_listing_is_from_one_moment_across_prefixes(node):
    keys = [f"{folder}/{number:03}" for folder in "abc" for number in range(300)]
    await store(keys)
    listing = scopes.slices(Rights("shop", scope={"read": ("a/", "c/")}))
    first = await anext(listing)
    await store(keys, 2)
    entries = first + [entry async for step in listing for entry in step]
    assert [(entry.key, entry.value) for entry in entries] == [
        (key, 1) for key in keys if not key.startswith("b/")
    ]


async def test_page_passes_many_keys_that_only_caller_sees_as_expired(node, monkeypatch):
    await store((f"a{number:04}" for number in range(2_000)), ttl=60)
    await store(["b", "c"])
    advance_callers_clock(monkeypatch, 2)
    assert [entry.key async for entry in services.aentries(limit=1)] == ["b"]
