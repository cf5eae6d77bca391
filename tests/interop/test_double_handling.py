"""The fake legacy node handles messages as described in `double.incoming`."""

from contextlib import AsyncExitStack
from dataclasses import replace
from typing import Any

import pytest
from websockets.asyncio.client import connect

from tests.interop.double.double import Double
from tests.interop.double.javascript import UNDEFINED
from tests.interop.double.wire import now_ms
from tests.interop.raw import (
    QUICK_DIALS,
    RawServer,
    RawSocket,
    about,
    dialed,
    gossip,
    settings,
    until,
)

DEEP = '{"a":' * 100_000 + "1" + "}" * 100_000


async def test_legacy_node_drops_duplicate_message_id_even_if_type_differs() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send("heartbeat", {}, messageId="same")
        await raw.send("gossip", gossip("k"), messageId="same")
        await raw.came()
        assert peer.get("k") is UNDEFINED


async def test_legacy_node_remembers_id_of_invalid_message() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send("nonsense", messageId="same")
        await raw.send("gossip", gossip("k"), messageId="same")
        await raw.came()
        assert peer.get("k") is UNDEFINED


async def forwarded(raw: RawSocket, other: RawSocket, ttl: Any, kind: object = "gossip") -> Any:
    """Send a message on `raw`. Return the copy forwarded to `other`, or None if there is none."""
    sent = await raw.send(kind, gossip("k"), ttl=ttl, mine="kept")
    await raw.send("heartbeat", {}, ttl=1)
    message = await other.next()
    if message["messageId"] != sent["messageId"]:
        return None
    await other.next_of("heartbeat")
    return message


@pytest.mark.parametrize(
    ("ttl", "expected"),
    [(5, 4), (1, 0), (10**9, 999_999_999), (1.5, 0.5), ("7", 6), (True, 0)],
)
async def test_legacy_node_decrements_ttl_with_javascript_arithmetic(
    ttl: Any, expected: float
) -> None:
    async with Double(settings()) as peer, dialed(peer) as raw, dialed(peer) as other:
        await other.join()
        message = await forwarded(raw, other, ttl)
        assert message["ttl"] == expected
        assert message["mine"] == "kept"


@pytest.mark.parametrize("ttl", [0, -5, None, False, "x", {}])
async def test_legacy_node_does_not_forward_message_without_positive_ttl(ttl: Any) -> None:
    async with Double(settings()) as peer, dialed(peer) as raw, dialed(peer) as other:
        await other.join()
        assert await forwarded(raw, other, ttl) is None


async def test_legacy_node_forwards_back_to_sender_only_over_different_connection() -> None:
    async with Double(settings()) as peer, dialed(peer) as mapped, dialed(peer) as second:
        await mapped.join()
        sent = await second.send("gossip", gossip("k"), ttl=1, **{"from": "0xraw"})
        assert (await mapped.next())["messageId"] == sent["messageId"]
        await mapped.send("gossip", gossip("k"), ttl=1)
        assert await mapped.came() == []


async def test_legacy_node_forwards_to_at_most_fanout_connections() -> None:
    async with Double(replace(settings(), fanout=2)) as peer, AsyncExitStack() as stack:
        raw = await stack.enter_async_context(dialed(peer))
        for index in range(4):
            other = await stack.enter_async_context(dialed(peer))
            await other.join(f"0x{index}", f"ws://127.0.0.1:9/{index}")
        await raw.send("gossip", gossip("k"), ttl=1)
        await raw.came()
        assert peer.node.stats.sent["gossip"] == 2


async def test_legacy_node_forwards_unknown_message_types() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw, dialed(peer) as other:
        await other.join()
        assert await forwarded(raw, other, 1, "nonsense") is not None


async def test_legacy_node_accepts_entries_from_senders_that_never_joined() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send("gossip", gossip("a"), **{"from": 5})
        await raw.send("sync", [gossip("b"), gossip("c", version="7"), None, {}])
        await raw.send("sync", gossip("d"))
        await raw.came()
        assert sorted(peer.node.state.entries) == ["a", "b", "c"]


@pytest.mark.parametrize("endpoint", ["http://127.0.0.1:9/ws", "x", "ws://", 5])
async def test_legacy_node_ignores_join_with_invalid_endpoint(endpoint: Any) -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send("join", {"gossipEndpoint": endpoint}, **{"from": "0xbad"})
        assert await raw.came() == []
        assert peer.node.peers.get("0xbad") is None


async def test_legacy_node_ignores_join_with_own_id() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send("join", about("0xd9d6"), **{"from": "0xd9d6"})
        assert await raw.came() == []


async def test_legacy_node_distinguishes_ids_of_different_json_types() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        for node_id in (5, "5", True):
            await raw.send("join", {}, **{"from": node_id})
            await raw.next_of("sync")
        assert len(peer.node.peers.active()) == 3


@pytest.mark.parametrize("endpoint", ["http://127.0.0.1:9", "nonsense", "ws://127.0.0.1:99999/ws"])
@pytest.mark.parametrize("shape", ["peer_discovery", "peer_announcement"])
async def test_legacy_node_forwards_invalid_endpoint_and_then_crashes(
    endpoint: str, shape: str
) -> None:
    timed = replace(settings(), timers=QUICK_DIALS)
    named = {"id": "0xbad", "gossipEndpoint": endpoint}
    async with RawServer() as server, Double(timed) as peer, dialed(peer) as raw:
        await raw.join(endpoint=server.url)
        victim = await server.socket(0)
        await raw.send("join", {"type": shape, "peer": named, "peers": [named]}, ttl=1)
        assert (await victim.next())["data"]["type"] == shape
        assert await victim.closed() == 1006
        assert peer.died == f"dialed {endpoint!r}"
        with pytest.raises(OSError, match="Connect"):
            await connect(peer.url)


async def test_legacy_node_crashes_on_deeply_nested_value() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send_text(f'{{"type":"gossip","data":{{"key":"k","version":1,"value":{DEEP}}}}}')
        assert await raw.closed() == 1006
        assert peer.died == "a value nested too deep"


async def test_spoofed_heartbeat_reactivates_known_peer_but_adds_no_unknown_peer() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw, dialed(peer) as liar:
        await raw.join()
        peer.node.check_liveness(now_ms() + 30_001)
        assert peer.node.peers.active() == []
        await liar.send("heartbeat", {}, **{"from": "0xstranger"})
        await liar.send("heartbeat", {}, **{"from": "0xraw"})
        await until(peer.node.peers.active)
        assert peer.node.peers.get("0xstranger") is None


async def test_legacy_node_accepts_spoofed_leave() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw, dialed(peer) as liar:
        await raw.join()
        await liar.send("leave", {"reason": "shutdown"}, **{"from": "0xraw"})
        assert await raw.closed() == 1005
        left = peer.node.peers.get("0xraw")
        assert left is not None
        assert left.status == "inactive"
