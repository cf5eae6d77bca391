"""Tests for one native node in a cluster of legacy nodes, through its HTTP API and its log."""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.double.settings import Settings, Timers
from tests.compatibility.interop.mixed import SETTINGS, TIMERS, active, data, running, soon
from tests.compatibility.interop.raw import NOWHERE
from tests.support.network.ports import free_ports
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import DEADLINE

pytestmark = pytest.mark.quick

BY_DEFAULT = {
    "GOSSIP_INTERVAL": "5000",
    "GOSSIP_HEARTBEAT_INTERVAL": "10000",
    "GOSSIP_SUSPICION_TIMEOUT": "30000",
    "GOSSIP_CLEANUP_TIMEOUT": "60000",
}
"""The default timers, for tests in which fast rounds and reconnections would hide a long delay."""
CAPABILITIES = ["bls-signing", "message-aggregation"]


def make_ours(directory: Path, **settings: str) -> NodeProcess:
    [port] = free_ports(1)
    intervals = {name: value for name, value in SETTINGS.items() if name.endswith("_INTERVAL")}
    given = LONG_TIMEOUTS | intervals | {"NODE_ID": "ours"} | settings
    return NodeProcess(port, directory / "ours", settings=given)


def make_legacy(node_id: str, ours: NodeProcess | None = None, **settings: Any) -> Double:
    timers = replace(TIMERS, suspicion=DEADLINE, cleanup=2 * DEADLINE)
    given = {"bootstrap": () if ours is None else (ours.url,), "timers": timers} | settings
    return Double(Settings(node_id, **given))


def listed(ours: NodeProcess, node_id: str) -> dict[str, Any]:
    """The entry of an active peer in `GET /gossip/peers`."""
    peers = ours.client.get("/gossip/peers").json["peers"]
    found = [peer for peer in peers if peer["nodeId"] == node_id and peer["status"] == "active"]
    assert found, peers
    described: dict[str, Any] = found[0]
    return described


def has(legacy: Double, keys: dict[str, int]) -> bool:
    return data(legacy) == keys


async def test_gossipnode_lists_legacy_peer_details_before_and_after_restart(
    tmp_path: Path,
) -> None:
    ours = make_ours(tmp_path, **BY_DEFAULT)
    async with running(ours), make_legacy("legacy", ours, timers=Timers()) as legacy:

        def is_described() -> bool:
            said = listed(ours, "legacy")
            assert said["publicKey"] == "0xpub"
            assert (said["apiEndpoint"], said["gossipEndpoint"]) == (legacy.api, legacy.url)
            assert said["capabilities"] == CAPABILITIES
            return True

        await soon(is_described)
        assert await asyncio.to_thread(ours.stop) == 0
        ours.start()
        await asyncio.to_thread(ours.wait_ready)
        await soon(is_described)


@pytest.mark.full
async def test_legacy_node_receives_all_data_after_each_quick_restart(
    tmp_path: Path,
) -> None:
    ours = make_ours(tmp_path, **BY_DEFAULT, GOSSIP_PUBLIC_URL="none")
    [port] = free_ports(1)
    ours.settings["GOSSIP_BOOTSTRAP_PEERS"] = f"ws://127.0.0.1:{port}/ws"
    # The bootstrap peer isn't running yet, so let the node become ready without it.
    ours.settings["GOSSIP_FOUND_AFTER"] = "1000"
    keys = {f"key/{number:03}": number for number in range(100)}
    file = tmp_path / "gossip-peers.json"
    async with running(ours):
        for key, value in keys.items():
            await asyncio.to_thread(ours.client.set, key, value)
        for _ in range(3):
            async with make_legacy("legacy", port=port, timers=Timers(), peers_file=file) as legacy:
                await soon(partial(has, legacy, keys), within=8)


async def test_gossipnode_distinguishes_legacy_nodes_with_same_placeholder_id(
    tmp_path: Path,
) -> None:
    ours = make_ours(tmp_path)
    async with running(ours), AsyncExitStack() as stack:
        nameless = []
        for number in range(2):
            legacy = await stack.enter_async_context(make_legacy("unknown-node", ours))
            legacy.set(f"alone/{number}", number)
            nameless.append(legacy)
        await soon(lambda: data(ours.client) == {"alone/0": 0, "alone/1": 1})
        await asyncio.to_thread(ours.client.set, "ours", 1)
        await soon(lambda: all(legacy.get("ours") == 1 for legacy in nameless))
        for number, legacy in enumerate(nameless):
            legacy.identify(f"0x{number}")
        await soon(lambda: active(ours.client) == {"0x0", "0x1"})
        # Write far more keys than the legacy node's gossip rounds could deliver in time.
        later = {f"later/{number}": number for number in range(1_000)}
        for key, value in later.items():
            nameless[1].set(key, value)
        await soon(lambda: later.items() <= data(ours.client).items())
        assert await asyncio.to_thread(ours.client.statuses) == {"0x0": "active", "0x1": "active"}
        # A delayed message makes its sender's clock look slow, until the next one arrives.
        await soon(lambda: ours.client.health()["reasons"] == [])


async def test_health_and_log_report_failed_download_from_legacy_node(tmp_path: Path) -> None:
    ours = make_ours(tmp_path)
    api = NOWHERE.replace("ws://", "http://").removesuffix("/ws")
    async with running(ours), make_legacy("legacy", ours, gossip_endpoint=NOWHERE):

        def reasons() -> list[str]:
            found: list[str] = ours.client.health()["reasons"]
            return found

        await soon(lambda: any(reason.startswith("fetch: Can't download") for reason in reasons()))
        [reason] = await soon(lambda: len(found := reasons()) == 1 and found)
        assert api in reason
        [line] = await soon(
            lambda: [line for line in ours.output.read_text().splitlines() if api in line]
        )
        assert "warning" in line.lower()


@pytest.mark.full
async def test_gossipnode_downloads_large_legacy_state_and_skips_invalid_unicode(
    tmp_path: Path,
) -> None:
    ours = make_ours(tmp_path, **BY_DEFAULT)
    [port] = free_ports(1)
    ours.settings["GOSSIP_BOOTSTRAP_PEERS"] = f"ws://127.0.0.1:{port}/ws"
    keys = {f"large/{number}" for number in range(170)}
    async with make_legacy("legacy", port=port, timers=Timers()) as legacy:
        for key in keys:
            legacy.set(key, "x" * 100_000)
        legacy.set("cut", "a text that was cut \ud83d")
        async with running(ours):
            await soon(lambda: ours.client.stats()["entriesApplied"] == len(keys))
            assert await asyncio.to_thread(lambda: data(ours.client).keys()) == keys
            assert (await asyncio.to_thread(ours.client.stats))["refused"] == {"entry": 1}
