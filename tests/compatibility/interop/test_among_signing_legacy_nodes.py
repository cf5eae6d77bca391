"""Tests for two native nodes in a cluster with signers, which are legacy nodes of release 1.13."""

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.double.settings import Settings
from tests.compatibility.interop.mixed import SETTINGS, TIMERS, active, soon
from tests.compatibility.interop.raw import NOWHERE
from tests.support.clients.node_client import Client
from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import until

Pair = tuple[NodeProcess, NodeProcess]
HOUR = 3_600.0


@pytest.fixture(scope="module")
def ours(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """Start two native nodes with hourly rounds, so that writes reach legacy nodes only by push."""
    directory, settings = tmp_path_factory.mktemp("signers"), {"GOSSIP_INTERVAL": "3600000"}
    first, second = (
        NodeProcess(port, directory / name, settings=SETTINGS | settings | {"NODE_ID": name})
        for name, port in zip(("first", "second"), free_ports(2), strict=True)
    )
    second.settings["GOSSIP_BOOTSTRAP_PEERS"] = first.url
    second.settings["GOSSIP_COMPAT_NO_PUBLIC_KEY"] = "true"
    with first, second:
        yield first, second


def signer(node_id: str, *seeds: NodeProcess, **changes: Any) -> Double:
    urls = tuple(seed.url for seed in seeds)
    return Double(replace(Settings(node_id, bootstrap=urls, timers=TIMERS, recent=True), **changes))


def walled(node_id: str, seed: NodeProcess) -> Double:
    """Return a signer that connects only to `seed`, and that no node can connect to."""
    timers = replace(TIMERS, dial_back=HOUR, dial_learned=HOUR, redial=HOUR)
    return signer(node_id, seed, gossip_endpoint=NOWHERE, timers=timers)


async def test_cosign_and_leave_messages_from_legacy_1_13_nodes_are_not_counted_as_refused(
    ours: Pair,
) -> None:
    client = ours[0].client
    async with signer("stays", ours[0]) as stays, signer("leaves", ours[0]) as leaves:
        await until(lambda: stays.url in leaves.node.connections)
        await until(lambda: leaves.url in stays.node.connections)
        leaves.outgoing.cosign("cosign-request")
        stays.outgoing.cosign("cosign-response")
        await leaves.end()
        await soon(lambda: client.statuses()["leaves"] == "inactive")
        await until(lambda: stays.node.stats.sent["leave"])
        # This write is sent after the forwarded `leave`, so its arrival shows that the native node
        # has handled the `leave`.
        stays.set("after", 1)
        await soon(lambda: "after" in client.data())
        # The signer may have left while our node fetched its state over HTTP.
        assert (await asyncio.to_thread(client.stats))["refused"].keys() <= {"fetch"}


@pytest.mark.parametrize("seed", [0, 1], ids=["one seed", "two seeds"])
async def test_gossipnode_relays_signed_heartbeats_between_legacy_nodes(
    ours: Pair, seed: int
) -> None:
    a, b = f"a{seed}", f"b{seed}"
    async with walled(a, ours[0]) as one, walled(b, ours[seed]) as other:
        await until(lambda: b in one.node.auth and a in other.node.auth)
        assert (one.node.auth[b]["by"], other.node.auth[a]["by"]) == (b, a)


async def test_write_is_relayed_to_legacy_1_13_node_that_is_not_connected_to_writer(
    ours: Pair,
) -> None:
    async with walled("far", ours[0]) as far:
        await soon(lambda: "far" in active(ours[0].client))
        await asyncio.to_thread(ours[1].client.set, "far", 1)
        await until(lambda: far.get("far") == 1)
        assert "far" not in await asyncio.to_thread(active, ours[1].client)


async def test_compat_no_public_key_setting_hides_public_key_in_all_peer_lists(
    ours: Pair,
) -> None:
    async with signer("asked", ours[0]) as asked:
        await until(lambda: active(asked) >= {"first", "second"})
        for client in Client(asked.port), ours[0].client, ours[1].client:
            peers = (await asyncio.to_thread(client.get, "/gossip/peers")).json["peers"]
            assert [peer["nodeId"] for peer in peers if not peer["publicKey"]] == ["second"]
