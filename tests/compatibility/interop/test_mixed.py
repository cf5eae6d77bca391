"""Tests for a cluster of three legacy nodes and three native nodes.

The tests share one cluster and must run in this order. Tests with few keys come first, because a
legacy node gossips random keys and takes longer to pick a given one when there are many. Tests that
restart peers come after the idle-cluster test, because a returning peer causes new connections.
"""

import asyncio
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from typing import NamedTuple

import pytest
import pytest_asyncio

from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.mixed import (
    IDLE_ROUNDS,
    SETTINGS,
    active,
    agree,
    data,
    legacy,
    listed,
    running,
    soon,
    versions,
)
from tests.compatibility.interop.raw import NOWHERE, about
from tests.support.clients.node_client import Client, dialed
from tests.support.network.closed_port import CLOSED
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import Launch
from tests.support.waiting import eventually

pytestmark = [pytest.mark.full, pytest.mark.asyncio(loop_scope="module")]


class Mixed(NamedTuple):
    """The nodes of the mixed cluster. `ours` holds the HTTP clients of the native nodes."""

    legacy: list[Double]
    ours: list[Client]
    ids: set[str]

    @property
    def everybody(self) -> list[Double | Client]:
        return [*self.legacy, *self.ours]

    @property
    def bootstrap(self) -> str:
        """The URL at which another peer may join."""
        return f"ws://127.0.0.1:{self.ours[0].port}/ws"

    def is_whole(self) -> bool:
        """Whether each node lists all other nodes, and nobody else, as active."""
        for peer in self.legacy:
            assert active(peer) == listed(peer) == self.ids - {peer.settings.node_id}
        for client in self.ours:
            assert active(client) == listed(client) == self.ids - {client.node_id()}
        return True


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def mixed(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Mixed]:
    directory = tmp_path_factory.mktemp("mixed")
    ours = Cluster(directory, 3, settings=SETTINGS)
    ours.nodes[2].launch = Launch.DAPHNE
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(running(*ours))
        # The legacy nodes join at one native node, at two, and at a legacy one. The third native
        # node is nobody's bootstrap peer: the others discover it.
        bootstraps = [[ours.nodes[0].url], [ours.nodes[0].url, ours.nodes[1].url]]
        peers: list[Double] = []
        for number in range(3):
            urls = bootstraps[number] if number < 2 else [peers[0].url]
            double = legacy(f"legacy-{number}", bootstrap=urls)
            peers.append(await stack.enter_async_context(double))
        ids = {peer.settings.node_id for peer in peers}
        ids |= {await asyncio.to_thread(client.node_id) for client in ours.clients}
        whole = Mixed(peers, ours.clients, ids)
        # Wait for the cluster to form. A legacy node that restarted before then might never
        # discover the other nodes.
        await soon(whole.is_whole)
        yield whole


async def test_mixed_cluster_converges_when_different_values_have_same_version(
    mixed: Mixed,
) -> None:
    peer, client = mixed.legacy[0], mixed.ours[1]
    keys = [f"tie/{number:02}" for number in range(20)]
    for key in keys:
        assert peer.node.state.merge({"key": key, "value": "plain", "version": 7}, 0, 0)
    entries = [{"key": key, "value": f"ours {key}", "version": 7} for key in keys]
    await asyncio.to_thread(_push, client.port, entries)
    await soon(lambda: agree(mixed.everybody).keys() == set(keys))
    # The hash of the value breaks the tie. The winning value is given the next version, because
    # legacy nodes accept only a greater version.
    assert set(versions(peer).values()) == {8}


def _push(port: int, entries: list[dict[str, object]]) -> None:
    """Send entries to a native node, as any peer may."""
    with dialed(port) as stranger:
        stranger.send("sync", entries)
        eventually(lambda: {entry["key"] for entry in entries} <= Client(port).data().keys())


async def test_write_at_any_node_reaches_gossipnodes_and_legacy_nodes(mixed: Mixed) -> None:
    written = {}
    for number, client in enumerate(mixed.ours):
        written[f"ours/{number}"] = number
        await asyncio.to_thread(client.set, f"ours/{number}", number)
    for number, peer in enumerate(mixed.legacy):
        written[f"legacy/{number}"] = number
        peer.set(f"legacy/{number}", number)
    await soon(lambda: written.items() <= agree(mixed.everybody).items())


async def test_key_deleted_at_gossipnode_disappears_from_legacy_nodes(mixed: Mixed) -> None:
    await asyncio.to_thread(mixed.ours[1].set, "gone", 1)
    await soon(lambda: "gone" in agree(mixed.everybody))
    deleted = await asyncio.to_thread(mixed.ours[0].delete, "gone")
    assert deleted.status == 200
    await soon(lambda: "gone" not in agree(mixed.everybody))
    for peer in mixed.legacy:
        answer = await asyncio.to_thread(Client(peer.port).read, "gone")
        assert answer.json == {"success": False, "message": "Key 'gone' not found"}


async def test_1_000_keys_written_at_gossipnode_reach_legacy_nodes(mixed: Mixed) -> None:
    written = {f"thousand/{number:03}": number for number in range(1_000)}

    def write() -> None:
        with ThreadPoolExecutor(8) as writers:
            list(writers.map(mixed.ours[0].set, written.keys(), written.values()))

    await asyncio.to_thread(write)
    await soon(lambda: all(written.items() <= data(node).items() for node in mixed.everybody))


async def test_1_000_keys_written_at_legacy_node_reach_all_nodes(mixed: Mixed) -> None:
    learned = {f"alone/{number:03}": number for number in range(1_000)}
    for key, value in learned.items():
        mixed.legacy[1].set(key, value)
    ours = mixed.ours
    await soon(lambda: all(learned.items() <= data(node).items() for node in ours))
    await soon(lambda: learned.items() <= agree(mixed.everybody).items())


async def test_idle_mixed_cluster_opens_no_connections_and_changes_no_versions(
    mixed: Mixed,
) -> None:
    await soon(mixed.is_whole)
    # Let the cluster settle. On a slow machine, the earlier bursts make nodes replace connections.
    settled = (await asyncio.to_thread(mixed.ours[0].stats))["gossipRounds"] + IDLE_ROUNDS
    await soon(lambda: mixed.ours[0].stats()["gossipRounds"] >= settled)
    await asyncio.to_thread(mixed.ours[0].set, "idle", 1)
    await soon(lambda: "idle" in agree(mixed.everybody))
    before = [await asyncio.to_thread(client.stats) for client in mixed.ours]
    sockets = [peer.open_sockets for peer in mixed.legacy]
    held = versions(mixed.legacy[0])

    def over() -> bool:
        stats = mixed.ours[0].stats()
        return bool(stats["gossipRounds"] >= before[0]["gossipRounds"] + IDLE_ROUNDS)

    await soon(over)
    for client, earlier in zip(mixed.ours, before, strict=True):
        stats = await asyncio.to_thread(client.stats)
        for name in ("dials", "linksOpened", "linksClosed", "links"):
            assert stats[name] == earlier[name], name
    assert [peer.open_sockets for peer in mixed.legacy] == sockets
    # The versions would change if the nodes kept repairing the same entries.
    for node in mixed.everybody:
        assert await asyncio.to_thread(versions, node) == held


async def test_existing_keys_of_joining_legacy_node_reach_all_nodes(mixed: Mixed) -> None:
    known = {f"before/{number:03}": number for number in range(1_000)}
    async with legacy("legacy-late", bootstrap=[mixed.bootstrap]) as late:
        # The fake node doesn't connect until the next `await`, so it has these keys before it
        # joins.
        for key, value in known.items():
            late.set(key, value)
        await soon(lambda: all(known.items() <= data(node).items() for node in mixed.everybody))
        await soon(lambda: data(late) == data(mixed.ours[0]))
    await soon(mixed.is_whole)


async def test_legacy_node_restarted_without_data_receives_all_data(mixed: Mixed) -> None:
    lost = mixed.legacy[2]
    everything = data(lost)
    await lost.end()
    again = legacy("legacy-2", port=lost.port, bootstrap=[mixed.legacy[0].url])
    async with again:
        now = mixed._replace(legacy=[*mixed.legacy[:2], again])
        await soon(lambda: data(again) == everything)
        await soon(now.is_whole)


async def test_killed_legacy_node_is_marked_suspected_and_then_lost(
    mixed: Mixed,
) -> None:
    first = mixed.ours[0]
    async with legacy("legacy-doomed", bootstrap=[mixed.bootstrap]) as doomed:
        await soon(lambda: all("legacy-doomed" in active(client) for client in mixed.ours))
        await doomed.end()
        await soon(lambda: first.statuses()["legacy-doomed"] == "suspected")
        await soon(
            lambda: all(client.statuses()["legacy-doomed"] == "lost" for client in mixed.ours)
        )


async def test_bogus_peer_lists_add_no_members_and_crash_no_legacy_nodes(mixed: Mixed) -> None:
    names = ["legacy-doomed", *(f"name-{number}" for number in range(10_000))]
    bad = [f"http://127.0.0.1:{CLOSED}/ws", "nonsense", 7]
    lists: list[list[dict[str, object]]] = [
        [{"id": name, "gossipEndpoint": NOWHERE} for name in names],
        [{"id": "bad", "gossipEndpoint": endpoint} for endpoint in bad],
    ]
    rest = mixed._replace(legacy=mixed.legacy[:2], ids=mixed.ids - {"legacy-2"})

    def lie(client: Client) -> None:
        refused = client.stats()["refused"].get("peer-record", 0)
        with dialed(client.port, "legacy-liar") as liar:
            liar.send("join", about("legacy-liar", None))
            for names in lists:
                liar.send("join", {"type": "peer_discovery", "peers": names})
            for name in lists[1]:
                announcement = {"type": "peer_announcement", "peer": name}
                liar.send("join", announcement, ttl=5)
            liar.send("join", about("legacy-liar", f"http://127.0.0.1:{CLOSED}/ws"), ttl=5)
            # The node accepts 1,000 of the 10,001 peers, and counts the rest as one refusal. Each
            # invalid endpoint counts twice: once in the list and once in an announcement.
            expected = refused + 1 + 2 * len(bad)
            eventually(lambda: client.stats()["refused"].get("peer-record") == expected)
        eventually(lambda: client.stats()["dialsFailed"] > 0)

    for client in mixed.ours:
        await asyncio.to_thread(lie, client)
        assert await asyncio.to_thread(listed, client) <= mixed.ids | {"legacy-liar"}
    # If a native node had forwarded an invalid endpoint, a legacy node would crash when it tried to
    # connect to it.
    await soon(rest.is_whole)
    assert [peer.died for peer in rest.legacy] == [None, None]
