"""The fake legacy node opens, uses and drops connections as described in `double.connections`."""

from dataclasses import replace

from tests.interop.double.double import Double
from tests.interop.double.wire import now_ms
from tests.interop.raw import (
    NOWHERE,
    QUICK_DIALS,
    RawServer,
    dialed,
    settings,
    until,
)


async def test_legacy_node_connects_back_to_new_peer_and_sends_on_that_connection() -> None:
    timed = replace(settings(), timers=QUICK_DIALS)
    async with RawServer() as server, Double(timed) as peer, dialed(peer) as raw:
        await raw.join(endpoint=server.url)
        newest = await server.socket(0)
        peer.outgoing.heartbeat(0)
        assert (await newest.next())["type"] == "heartbeat"
        assert await raw.came() == []


async def test_legacy_node_opens_second_connection_to_already_connected_endpoint() -> None:
    timed = replace(settings(), timers=QUICK_DIALS)
    async with RawServer() as server, Double(replace(timed, bootstrap=(server.url,))) as peer:
        await (await server.socket(0)).join(endpoint=server.url)
        await server.socket(1)
        assert peer.open_sockets == 2


async def test_legacy_node_connects_to_all_1_000_peers_in_discovery_message() -> None:
    timed = replace(settings(), timers=QUICK_DIALS)
    names = [{"id": f"0x{index}", "gossipEndpoint": NOWHERE} for index in range(1_000)]
    names.append({"id": "0xd9d6", "gossipEndpoint": NOWHERE})  # its own ID, which it skips
    async with Double(timed) as peer, dialed(peer) as raw:
        await raw.send("join", {"type": "peer_discovery", "peers": names})
        await until(lambda: peer.node.stats.dials == 1_000)
        await raw.send("join", {"type": "peer_discovery", "peers": names})
        await raw.came()
        assert len(peer.node.peers.active()) == 1_001


async def test_legacy_node_connects_to_announced_peer() -> None:
    timed = replace(settings(), timers=QUICK_DIALS)
    async with RawServer() as server, Double(timed) as peer, dialed(peer) as raw:
        named = {"id": "0xnew", "gossipEndpoint": server.url}
        await raw.send("join", {"type": "peer_announcement", "peer": named})
        await server.socket(0)
        assert [known.node_id for known in peer.node.peers.active()] == ["0xnew"]


async def test_legacy_node_stops_sending_to_peer_when_connecting_back_fails() -> None:
    timed = replace(settings(), timers=QUICK_DIALS)
    async with Double(timed) as peer, dialed(peer) as raw:
        await raw.join()
        assert len(peer.node.connections) == 1
        await until(lambda: len(peer.node.connections) == 0)
        assert [known.node_id for known in peer.node.peers.active()] == ["0xraw"]
        assert peer.open_sockets == 1


async def test_legacy_node_reconnects_three_times_when_peer_closes_older_connection() -> None:
    """A real legacy node opened three new sockets after its peer sent `join` and then closed."""
    timers = replace(QUICK_DIALS, redial=0.5)
    async with RawServer() as server:
        started = replace(settings(), timers=timers, bootstrap=(server.url,))
        async with Double(started) as peer:
            first = await server.socket(0)
            await first.join(endpoint=server.url)
            await server.socket(1)
            peer.node.check_liveness(now_ms() + 31_000)
            await first.connection.close()
            await until(lambda: len(peer.node.connections) == 0)
            assert peer.open_sockets == 1
            await until(lambda: len(server.sockets) == 5)
            assert peer.node.stats.dials == 5


async def test_legacy_node_reconnects_to_bootstrap_peer_only_when_it_has_no_connections() -> None:
    timers = replace(QUICK_DIALS, redial=0.05)
    async with RawServer() as server, RawServer() as boot:
        timed = replace(settings(), timers=timers, bootstrap=(boot.url,))
        async with Double(timed) as peer, dialed(peer) as raw:
            await raw.join(endpoint=server.url)
            await server.socket(0)
            await boot.socket(0)
            for index in range(1, 4):  # each close leaves only the bootstrap peer connected
                await server.sockets[index - 1].connection.close()
                await server.socket(index)
            assert len(boot.sockets) == 1
            await boot.sockets[0].connection.close()
            await until(lambda: len(peer.node.connections) == 1)
            await server.sockets[3].connection.close()
            await boot.socket(1)
