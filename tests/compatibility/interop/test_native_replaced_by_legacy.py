"""A native node is replaced by a legacy one with the same id, and the other way round."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.compatibility.interop.mixed import SETTINGS, active, agree, legacy, running, soon
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.full

ID = "changing"


@pytest.mark.parametrize("crashes", [False, True], ids=["leaves", "crashes"])
async def test_peers_see_new_capabilities_when_member_switches_between_gossipnode_and_legacy(
    tmp_path: Path, crashes: bool
) -> None:
    others = Cluster(tmp_path, 2, settings=SETTINGS)
    clients = others.clients
    port = free_port()
    bootstrap = [node.url for node in others]
    settings = {**SETTINGS, "NODE_ID": ID, "GOSSIP_BOOTSTRAP_PEERS": ",".join(bootstrap)}
    changing = NodeProcess(port, tmp_path / ID, settings=settings)

    def is_listed(kind: str) -> bool:
        for client in clients:
            peers: list[dict[str, Any]] = client.get("/gossip/peers?status=all").json["peers"]
            found = [peer for peer in peers if peer["nodeId"] == ID]
            assert [(peer["status"], kind in peer["capabilities"]) for peer in found] == [
                ("active", True)
            ]
        return True

    async with AsyncExitStack() as stack:
        await stack.enter_async_context(running(*others))
        for turn in range(2):
            async with running(changing):
                await soon(lambda: is_listed("gx2"))
                await asyncio.to_thread(changing.client.set, f"native/{turn}", turn)
                await soon(lambda: len(agree([*clients, changing.client])) == 1 + 2 * turn)  # noqa: B023
                if not crashes:
                    assert await asyncio.to_thread(changing.stop) == 0
            async with legacy(ID, port=port, bootstrap=bootstrap) as peer:
                await soon(lambda: is_listed("bls-signing"))
                peer.set(f"legacy/{turn}", turn)
                await soon(lambda: len(agree([*clients, peer])) == 2 + 2 * turn)  # noqa: B023
                # The legacy node may have received the data from one native node before the other
                # one has sent its `join`.
                await soon(lambda: len(active(peer)) == 2)
