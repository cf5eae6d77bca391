"""The fake legacy node remembers its peers across a restart, and can change its ID as it runs."""

from dataclasses import replace
from pathlib import Path

import httpx

from tests.interop.double.double import Double
from tests.interop.raw import QUICK_HEARTBEATS, RawServer, about, dialed, settings, until


async def test_restarted_legacy_node_connects_to_saved_peers_and_sends_no_sync(
    tmp_path: Path,
) -> None:
    remembering = replace(settings(), peers_file=tmp_path / "gossip-peers.json")
    async with RawServer() as server:
        async with Double(remembering) as peer, dialed(peer) as raw:
            await raw.join("0xknown", server.url)
        dials = len(server.sockets)
        async with Double(remembering) as again:
            await until(lambda: len(server.sockets) > dials)
            assert [known.node_id for known in again.node.peers] == ["0xknown"]
            async with dialed(again) as raw:
                await raw.send("join", about("0xknown", server.url), **{"from": "0xknown"})
                assert await raw.came() == []


async def test_changed_legacy_id_appears_in_frames_but_not_in_state_endpoint() -> None:
    nameless = replace(settings("unknown-node"), timers=QUICK_HEARTBEATS)
    async with Double(nameless) as peer, dialed(peer) as raw:
        await raw.join()
        assert (await raw.next_of("heartbeat"))["from"] == "unknown-node"
        peer.identify("0xd9d6")
        while (await raw.next_of("heartbeat"))["from"] != "0xd9d6":
            pass
        async with httpx.AsyncClient(trust_env=False) as client:
            answer = await client.get(f"{peer.api}/gossip/state")
        assert answer.json()["state"]["nodeId"] == "unknown-node"
