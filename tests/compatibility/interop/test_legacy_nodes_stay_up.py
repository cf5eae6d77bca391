"""A native node must not crash a legacy node, or mistake slow signing for clock skew.

A signer is a legacy node of release 1.13, which signs its heartbeats.
"""

import asyncio
import json
from dataclasses import replace
from pathlib import Path

from websockets.asyncio.client import connect

from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.double.settings import Settings
from tests.compatibility.interop.mixed import SETTINGS, TIMERS, active, data, running, soon
from tests.compatibility.interop.raw import NOWHERE
from tests.support.core.frames import legacy_join
from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import until


def native(directory: Path, **settings: str) -> NodeProcess:
    [port] = free_ports(1)
    return NodeProcess(port, directory, settings=SETTINGS | settings)


def signer_for(node: NodeProcess) -> Settings:
    return Settings("signer", bootstrap=(node.url,), timers=TIMERS, recent=True)


def reasons(node: NodeProcess) -> list[str]:
    return node.client.get("/gossip/health").json["health"]["reasons"]


async def test_address_that_would_crash_legacy_node_is_not_forwarded(tmp_path: Path) -> None:
    node = native(tmp_path)
    async with running(node), Double(signer_for(node)) as signer:
        await soon(lambda: "signer" in active(node.client))
        async with connect(node.url, proxy=None) as odd, connect(node.url, proxy=None) as usual:
            await odd.send(
                json.dumps(legacy_join("odd", gossipEndpoint="ws://127.0.0.1.1:3001/ws"))
            )
            await soon(lambda: "odd" in node.client.statuses())
            await usual.send(json.dumps(legacy_join("usual", gossipEndpoint=NOWHERE)))
            await until(lambda: signer.died or signer.node.peers.get("usual"))
        assert (signer.died, signer.node.peers.get("odd")) == (None, None)


async def test_legacy_node_receives_updates_but_no_new_keys_when_data_exceeds_size_limit(
    tmp_path: Path,
) -> None:
    node = native(tmp_path, GOSSIP_LEGACY_MAX_STATE_BYTES="10000")
    async with running(node):
        await asyncio.to_thread(node.client.set, "large", "x" * 50_000)
        await asyncio.to_thread(node.client.set, "held", "new")
        async with Double(replace(signer_for(node), fatal_state=30_000)) as signer:
            signer.node.state.merge({"key": "held", "value": "old", "version": 1}, 1, 1)
            await until(lambda: signer.died or signer.get("held") == "new")
            assert (signer.died, data(signer)) == (None, {"held": "new"})
            [reason] = await asyncio.to_thread(reasons, node)
            assert reason.startswith("legacy-state: ")
            assert "these legacy nodes: 'signer'." in reason


async def test_legacy_node_that_is_slow_to_sign_heartbeats_causes_no_clock_skew_warning(
    tmp_path: Path,
) -> None:
    node = native(tmp_path)
    async with running(node), Double(replace(signer_for(node), signing=5.0)) as signer:
        await soon(lambda: "signer" in active(node.client))
        await soon(lambda: node.client.get("/gossip/peers").json["peers"][1]["heartbeatCount"] > 3)
        assert (await asyncio.to_thread(reasons, node), signer.died) == ([], None)
