"""The fake legacy node sends what real ones were seen to send, and fails when they do.

Other tests assert that a native node does no harm to the fake. They would pass by accident if the
fake couldn't be harmed, so each of its weaknesses is tested here.
"""

import asyncio
import re
import uuid
from dataclasses import replace
from typing import Any

import pytest
from websockets.asyncio.client import connect

from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.double.settings import Settings
from tests.compatibility.interop.double.wire import now_ms
from tests.compatibility.interop.raw import (
    FAST,
    NOWHERE,
    QUICK_DIALS,
    QUICK_HEARTBEATS,
    QUICK_ROUNDS,
    RawServer,
    about,
    dialed,
    settings,
)
from tests.support.waiting import until

ENVELOPE = ["type", "from", "data", "timestamp", "ttl", "messageId", "version"]
DEEP = '{"a":' * 100_000 + "1" + "}" * 100_000


def me(peer: Double) -> dict[str, Any]:
    """Return the `data` that the fake node should send in its own `join`."""
    return {
        "nodeId": "0xd9d6",
        "publicKey": "0xpub",
        "apiEndpoint": peer.api,
        "gossipEndpoint": peer.url,
        "region": "local",
        "capabilities": ["bls-signing", "message-aggregation"],
        "version": "1.0.0",
        "status": "active",
    }


async def test_legacy_node_stops_without_sending_leave() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.join()
        await peer.end()
        assert await raw.closed() == 1006


async def test_release_1_13_sends_signed_heartbeats_cosign_requests_and_leave() -> None:
    recent = replace(settings(), recent=True, timers=QUICK_HEARTBEATS)
    async with Double(recent) as peer, dialed(peer) as raw:
        await raw.join()
        assert "auth" in (await raw.next_of("heartbeat"))["data"]
        peer.outgoing.cosign("cosign-request")
        assert (await raw.next_of("cosign-request"))["ttl"] == 0
        await peer.end()
        assert (await raw.next_of("leave"))["from"] == recent.node_id


async def test_legacy_node_sends_join_first_on_outbound_connection() -> None:
    async with RawServer() as server, Double(replace(settings(), bootstrap=(server.url,))) as peer:
        await until(lambda: server.sockets)
        message = await server.sockets[0].next()
        assert list(message) == ENVELOPE
        assert list(message["data"].items()) == list(me(peer).items())
        assert (message["type"], message["from"], message["ttl"]) == ("join", "0xd9d6", 0)
        assert str(uuid.UUID(message["messageId"])) == message["messageId"]
        assert abs(now_ms() - message["timestamp"]) < 60_000
        assert message["version"] == 0


async def test_fake_node_frames_match_frames_recorded_from_real_node() -> None:
    fixed = Settings("0xd9d6", gossip_endpoint="ws://127.0.0.1:17001/ws", timers=QUICK_ROUNDS)
    async with Double(fixed) as peer, dialed(peer) as raw:
        peer.set("wire-a", {"x": 1})
        await raw.send("join", about("0xraw"))
        texts = [str(await raw.connection.recv()) for _ in range(2)]
    sample = (
        r'{"type":"%s","from":"0xd9d6","data":%s,"timestamp":\d{13},"ttl":%d,'
        r'"messageId":"[0-9a-f-]{36}","version":1}'
    )
    entry = r'{"key":"wire-a","value":{"x":1},"version":(\d{13})'
    assert re.fullmatch(sample % ("sync", rf'\[{entry},"timestamp":\1}}\]', 0), texts[0])
    assert re.fullmatch(sample % ("gossip", entry + "}", 5), texts[1])


async def test_stopped_fake_node_leaks_no_tasks_or_sockets() -> None:
    async with RawServer() as server:
        before = asyncio.all_tasks()
        async with Double(replace(settings(), bootstrap=(server.url, NOWHERE))) as peer:
            await (await server.socket(0)).join()
            assert asyncio.all_tasks() > before
        await until(lambda: asyncio.all_tasks() <= before)
        assert peer.open_sockets == 0


async def test_legacy_node_crashes_on_peer_url_with_invalid_numeric_host() -> None:
    named = {"id": "0xodd", "gossipEndpoint": "ws://127.0.0.1.1:3001/ws"}
    async with Double(replace(settings(), timers=FAST)) as peer, dialed(peer) as raw:
        await raw.send("join", {"type": "peer_discovery", "peers": [named]})
        await until(lambda: peer.died)


async def test_legacy_node_runs_out_of_memory_on_large_state() -> None:
    async with Double(replace(settings(), fatal_state=1_000)) as peer, dialed(peer) as raw:
        await raw.send("gossip", {"key": "k", "value": "x" * 1_000, "version": 1})
        await until(lambda: peer.died == "out of memory")


async def test_empty_field_in_join_does_not_overwrite_known_value() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send("join", {"publicKey": "0xsigner", "region": "eu"})
        await raw.send("join", {"publicKey": "", "region": "us"})
        await until(lambda: peer.node.stats.received["join"] == 2)
        [known] = peer.node.peers
        assert (known.public_key, known.region) == ("0xsigner", "us")


async def test_legacy_node_drops_expires_at_field_from_entries() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send("gossip", {"key": "k", "value": 1, "version": 1, "expiresAt": 2})
        await raw.send("join", about("0xraw"))
        assert (await raw.next())["data"] == [
            {"key": "k", "value": 1, "version": 1, "timestamp": 0}
        ]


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
