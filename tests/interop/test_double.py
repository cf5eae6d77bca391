"""The fake legacy node sends and reads frames as described in `double.wire`."""

import asyncio
import re
import struct
import uuid
from dataclasses import replace
from typing import Any

import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from tests.interop.double.double import Double
from tests.interop.double.settings import Settings
from tests.interop.double.sockets import MAX_FRAME
from tests.interop.double.wire import now_ms
from tests.interop.raw import (
    FAST,
    NOWHERE,
    QUICK_HEARTBEATS,
    QUICK_ROUNDS,
    RawServer,
    about,
    dialed,
    gossip,
    settings,
    until,
)

ENVELOPE = ["type", "from", "data", "timestamp", "ttl", "messageId", "version"]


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


# Handshakes and frames


async def test_legacy_server_accepts_handshake_without_origin_and_declines_compression() -> None:
    async with Double(settings()) as peer, connect(peer.url, origin=None) as connection:
        assert connection.response is not None
        assert "Sec-WebSocket-Extensions" not in connection.response.headers
        assert connection.subprotocol is None


@pytest.mark.parametrize("path", ["/", "x", "?query"])
async def test_legacy_node_accepts_websockets_only_at_ws_path(path: str) -> None:
    async with Double(settings()) as peer:
        if path == "?query":
            async with dialed(peer, path) as raw:
                await raw.join()
            return
        with pytest.raises(InvalidStatus) as refused:
            async with dialed(peer, path):
                pass
        assert refused.value.response.status_code == 400


async def test_legacy_client_offers_compression_and_sends_no_origin() -> None:
    async with RawServer() as server, Double(replace(settings(), bootstrap=(server.url,))):
        request = (await server.socket(0)).connection.request
        assert request is not None
        offered = request.headers["Sec-WebSocket-Extensions"]
        assert offered == "permessage-deflate; client_max_window_bits"
        assert "Origin" not in request.headers


async def test_legacy_client_uses_compression_when_server_agrees() -> None:
    async with RawServer() as server, Double(replace(settings(), bootstrap=(server.url,))) as peer:
        raw = await server.socket(0)
        assert raw.connection.protocol.extensions
        await raw.send("gossip", gossip("k", value="long " * 100))
        await raw.join()
        assert peer.get("k") == "long " * 100


async def test_legacy_node_accepts_binary_and_fragmented_json() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send_text(b'{"type":"gossip","data":{"key":"k","value":1,"version":1}}')
        parts = ['{"messageId":1,"type":"gossip",', '"data":{"key":"l","value":2,"version":1}}']
        await raw.connection.send(parts)
        assert await raw.came() == []
        assert (peer.get("k"), peer.get("l")) == (1, 2)


async def test_legacy_node_accepts_frame_above_1_mib() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send("gossip", gossip("k", value="x" * 2**20))
        assert await raw.came() == []
        assert peer.get("k") == "x" * 2**20


async def test_legacy_node_closes_connection_on_frame_above_100_mib() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        header = b"\x81\xff" + struct.pack("!Q", MAX_FRAME + 1) + b"mask"
        raw.connection.transport.write(header)
        assert MAX_FRAME == 104_857_600
        assert await raw.closed() == 1009


async def test_legacy_node_closes_connection_on_invalid_utf_8() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.connection.send(b"\xff", text=True)
        assert await raw.closed() == 1007


@pytest.mark.parametrize("text", ["{", "[]", "5", "null", '"x"', "{}", '{"type":"x"}', b"\xff"])
async def test_legacy_node_ignores_invalid_messages(text: str | bytes) -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send_text(text)
        assert await raw.came() == []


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


# Messages that the fake node sends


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


async def test_legacy_server_sends_nothing_before_receiving_join() -> None:
    async with Double(replace(settings(), timers=FAST)) as peer, dialed(peer) as raw:
        peer.set("k", 1)
        peer.node.peers.record("0xother", {}, now=2**53).status = "suspected"
        await until(lambda: peer.node.stats.rounds > 3)
        assert (await raw.came(), peer.node.stats.sent.total()) == ([], 1)


async def test_legacy_node_sends_no_sync_when_known_peer_joins_again() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.join()
        await raw.send("join", about("0xraw"))
        assert await raw.came() == []


async def test_legacy_node_without_data_sends_sync_with_empty_array() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send("join", about("0xraw"))
        message = await raw.next()
        assert (message["data"], message["ttl"], list(message)) == ([], 0, ENVELOPE)


async def test_legacy_node_sends_discovery_to_new_peer_and_announcement_to_others() -> None:
    async with Double(settings()) as peer, dialed(peer) as first, dialed(peer) as second:
        await first.join("0xone", "ws://127.0.0.1:9/one")
        await second.join("0xtwo", "ws://127.0.0.1:9/two")
        discovery, announcement = await second.next(), await first.next()
        assert (discovery["type"], discovery["ttl"]) == ("join", 0)
        assert discovery["data"] == {
            "type": "peer_discovery",
            "peers": [{"id": "0xone", "gossipEndpoint": "ws://127.0.0.1:9/one"}],
        }
        assert (announcement["type"], announcement["ttl"]) == ("join", 1)
        assert announcement["data"] == {
            "type": "peer_announcement",
            "peer": {"id": "0xtwo", "gossipEndpoint": "ws://127.0.0.1:9/two"},
        }


async def test_legacy_peer_discovery_has_seven_fields_per_peer() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.send("join", me(peer) | {"nodeId": "0xone", "extra": 1}, **{"from": "0xone"})
        await raw.send("join", about("0xtwo"), **{"from": "0xtwo"})
        await raw.next_of("sync")
        await raw.next_of("sync")
        [mentioned] = (await raw.next())["data"]["peers"]
        given = me(peer)
        del given["nodeId"], given["status"]
        assert list(mentioned.items()) == [("id", "0xone"), *given.items()]


async def test_legacy_node_broadcasts_join_after_startup() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.join()
        peer.outgoing.introduce()
        message = await raw.next()
        assert (message["type"], message["ttl"], message["data"]) == ("join", 5, me(peer))


async def test_legacy_node_sends_one_random_key_per_connection_per_round() -> None:
    async with Double(replace(settings(), timers=QUICK_ROUNDS)) as peer, dialed(peer) as raw:
        await raw.join()
        for index in range(20):
            peer.set(f"k{index}", index)
        frames = [await raw.next() for _ in range(10)]
        assert {frame["type"] for frame in frames} == {"gossip"}
        assert {frame["ttl"] for frame in frames} == {5}
        assert all(list(frame["data"]) == ["key", "value", "version"] for frame in frames)
        assert len({frame["data"]["key"] for frame in frames}) > 1


async def test_legacy_gossip_round_is_limited_by_fanout() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        for index in range(5):
            await raw.send("join", about("0xraw", f"ws://127.0.0.1:9/{index}"))
        await raw.came()
        assert len(peer.node.connections) == 5
        peer.set("k", 1)
        peer.outgoing.round(now_ms())
        assert peer.node.stats.sent["gossip"] == 3


async def test_legacy_node_does_not_send_write_before_next_round() -> None:
    async with Double(settings()) as peer, dialed(peer) as raw:
        await raw.join()
        peer.set("k", 1)
        assert await raw.came() == []


async def test_legacy_node_sends_heartbeats_to_every_connected_peer() -> None:
    timed = replace(settings(), timers=QUICK_HEARTBEATS)
    async with Double(timed) as peer, dialed(peer) as first, dialed(peer) as second:
        await first.join("0xone", "ws://127.0.0.1:9/one")
        await second.join("0xtwo", "ws://127.0.0.1:9/two")
        for raw in (first, second):
            message = await raw.next_of("heartbeat")
            assert message["ttl"] == 1
            # The timestamp in `data` is taken first, so it can't be later than the message's.
            assert message["data"].pop("timestamp") <= message["timestamp"]
            assert message["data"] == {"status": "active", "version": 0}


# Stopping and crashing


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
