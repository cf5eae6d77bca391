"""Black-box tests of the specification's messages, variables, endpoints and health states.

Each node consists of `daphne`, a plain `manage.py rungossip` and Redis. The tests use only HTTP and
`/ws`.

The tests of messages and endpoints run twice: with short intervals, and with default settings. The
second run has to wait for the default intervals, so it is marked `full`.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.simulation.varied_settings import SPECIFICATION
from tests.support.clients.node_client import Client, Peer, dialed
from tests.support.core.frames import pushed_in
from tests.support.network.frame_recorder import FrameRecorder
from tests.support.network.ports import free_port
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.multi_process_node import PlainNode, ScaledNode
from tests.support.waiting import DEADLINE, PROMPTLY, eventually, expired

pytestmark = pytest.mark.quick

INTERVAL, HEARTBEAT, SUSPICION, CLEANUP = 0.1, 0.25, 4.0, 4.0
HISTORY = 100
SETTINGS = {
    "GOSSIP_INTERVAL": f"{INTERVAL * 1000:.0f}",
    "GOSSIP_FANOUT": "1",
    "GOSSIP_MAX_TTL": "1",
    "GOSSIP_HEARTBEAT_INTERVAL": f"{HEARTBEAT * 1000:.0f}",
    "GOSSIP_MAX_MESSAGE_HISTORY": str(HISTORY),
}
SHORT_SUSPICION = {"GOSSIP_SUSPICION_TIMEOUT": f"{SUSPICION * 1000:.0f}"}
SHORT_CLEANUP = {"GOSSIP_CLEANUP_TIMEOUT": f"{CLEANUP * 1000:.0f}"}
AUTO_SUSPICION = {"GOSSIP_SUSPICION_TIMEOUT": "auto"}
PROFILES = {"short": SETTINGS, "default": AUTO_SUSPICION, "specification": SPECIFICATION}

with_short_intervals = pytest.mark.parametrize("pair", ["short"], indirect=True)
"""Runs a test only with `SETTINGS`, because it checks the effect of one of those variables."""

Frame = dict[str, Any]


class Pair(NamedTuple):
    """Two nodes with the same settings. The second joined through the first."""

    first: ScaledNode
    second: ScaledNode


def make(directory: Path, node_id: str, **settings: str) -> ScaledNode:
    return PlainNode(directory / node_id, LONG_TIMEOUTS | {"NODE_ID": node_id} | settings)


def announced(node: ScaledNode) -> str:
    """Return a working URL for the node that differs from its default public URL."""
    return node.url.replace("localhost", "127.0.0.1")


@contextmanager
def started(directory: Path, settings: dict[str, str]) -> Iterator[Pair]:
    first = make(directory, "first", **settings)
    second = make(directory, "second", **settings, GOSSIP_BOOTSTRAP_PEERS=first.url)
    for process in (*second.web, *second.workers):
        process.settings["GOSSIP_PUBLIC_URL"] = announced(second)
    with first, second:
        eventually(lambda: first.clients[0].statuses() == {"second": "active"})
        yield Pair(first, second)


@pytest.fixture(scope="module", params=["short", pytest.param("default", marks=pytest.mark.full)])
def pair(
    tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> Iterator[Pair]:
    with started(tmp_path_factory.mktemp("specified"), PROFILES[request.param]) as nodes:
        yield nodes


@pytest.fixture
def first(pair: Pair) -> Client:
    return pair.first.clients[0]


@pytest.fixture
def second(pair: Pair) -> Client:
    return pair.second.clients[0]


@contextmanager
def specified(node: Client, node_id: str) -> Iterator[Peer]:
    """Connect and join as a legacy peer, which uses only the specification's five message types."""
    # Pass `reads=False`, or closing the connection would wait on the frames that the test left
    # unread.
    with dialed(node.port, node_id, reads=False) as peer:
        peer.send("join", {"nodeId": node_id, "publicKey": "0xkey", "region": "eu"})
        eventually(lambda: node.statuses().get(node_id) == "active")
        yield peer


@contextmanager
def native(node: Client, node_id: str, **record: object) -> Iterator[Peer]:
    """Connect and join as a native peer, in the same way as a current gossipnode node."""
    with dialed(node.port, node_id, reads=False) as peer:
        peer.join(**record)
        eventually(lambda: node.statuses().get(node_id) == "active")
        yield peer


def read_until(peer: Peer, last: Callable[[Frame], object]) -> list[Frame]:
    """Read and return frames until one satisfies `last`. Answer any pings meanwhile."""
    frames: list[Frame] = []
    deadline = time.monotonic() + DEADLINE
    while not (frames and last(frames[-1])):
        if time.monotonic() >= deadline:
            raise expired(f"a matching frame. The last frames were {frames[-5:]}", DEADLINE)
        frames.append(peer.receive())
        if exchange(frames[-1]) == "ping":
            peer.send_raw('{"type":"sync","data":{"x":"ack"},"ttl":0}')
    return frames


def read_to(peer: Peer, end: float) -> list[Frame]:
    """Read and return frames until one has a timestamp of `end` (in Unix seconds) or later."""
    return read_until(peer, lambda frame: frame.get("timestamp", 0) >= end * 1000)


def exchange(frame: Frame) -> object:
    return frame["data"].get("x") if isinstance(frame["data"], dict) else None


def keys(*frames: Frame) -> set[str]:
    return {each["key"] for frame in frames for each in pushed_in(frame)}


def entry(key: str, value: object = 1, version: int = 1) -> dict[str, object]:
    return {"key": key, "value": value, "version": version, "timestamp": version}


def listed(node: Client, query: str = "") -> dict[str, Any]:
    return {peer["nodeId"]: peer for peer in node.get(f"/gossip/peers{query}").json["peers"]}


def shortest_gap(milliseconds: list[int]) -> float:
    """Return the shortest interval between these timestamps, in seconds.

    A busy machine makes some of the intervals longer, but not all of them.
    """
    return min(later - earlier for earlier, later in pairwise(sorted(milliseconds))) / 1000


# The specification's five message types


def test_join_announces_new_peer_and_node_replies_with_own_join_message(
    first: Client,
) -> None:
    with specified(first, "joiner") as peer:
        record = listed(first)["joiner"]
        assert (record["publicKey"], record["region"]) == ("0xkey", "eu")
        read_until(peer, lambda frame: frame["type"] == "join" and frame["from"] == "first")


def test_leave_message_marks_peer_inactive(first: Client) -> None:
    with specified(first, "leaver") as peer:
        peer.send("leave", {"reason": "shutdown"})
        eventually(lambda: first.statuses()["leaver"] == "inactive")
        assert "leaver" not in listed(first)


def test_gossip_message_replicates_update_to_all_nodes(first: Client, second: Client) -> None:
    with specified(first, "gossiper") as peer:
        for version in 1, 2:
            peer.send("gossip", entry("rumor", f"v{version}", version), ttl=5)
        eventually(lambda: first.data("rumor") == second.data("rumor") == {"rumor": "v2"})


@pytest.mark.parametrize("joined", [specified, native])
def test_write_is_sent_to_peer_as_gossip_message(first: Client, joined: Any) -> None:
    key = f"gossiped-{joined.__name__}"
    with joined(first, key) as peer:
        first.set(key, 1)
        read_until(peer, lambda frame: frame["type"] == "gossip" and key in keys(frame))


def test_sync_message_transfers_data_in_both_directions(first: Client) -> None:
    first.set("sync/ours", 1)
    with specified(first, "syncer") as peer:
        received = read_until(peer, lambda frame: "sync/ours" in keys(frame))[-1]
        assert received["type"] == "sync"
        peer.send("sync", [entry("sync/a"), entry("sync/b")])
        eventually(lambda: first.data("sync/").keys() == {"sync/ours", "sync/a", "sync/b"})


def test_heartbeat_updates_last_seen_and_heartbeat_count(first: Client) -> None:
    with specified(first, "beater") as peer:
        before = listed(first)["beater"]
        read_to(peer, time.time() + 0.01)
        peer.send("heartbeat", {"timestamp": time.time_ns() // 10**6, "status": "active"})
        eventually(lambda: listed(first)["beater"]["heartbeatCount"] > before["heartbeatCount"])
        assert listed(first)["beater"]["lastSeen"] > before["lastSeen"]


@pytest.mark.full
@pytest.mark.parametrize("profile", ["default", "specification"])
def test_real_nodes_exchange_all_five_message_types(tmp_path: Path, profile: str) -> None:
    def types(frames: list[Frame]) -> set[str]:
        return {frame["type"] for frame in frames}

    with FrameRecorder() as recorder:
        # The second node accepts no connections, so every frame passes through the recorder.
        first = make(tmp_path, "first", **PROFILES[profile], GOSSIP_PUBLIC_URL=recorder.url)
        addresses = {"GOSSIP_PUBLIC_URL": "none", "GOSSIP_BOOTSTRAP_PEERS": recorder.url}
        second = make(tmp_path, "second", **PROFILES[profile], **addresses)
        recorder.target = first.url
        with first, second:
            watcher, leaver = first.clients[0], second.clients[0]
            watcher.set("from/first", 1)
            leaver.set("from/second", 2)
            while_running = {"join", "gossip", "sync", "heartbeat"}
            eventually(lambda: types(recorder.from_target) == while_running)
            eventually(lambda: types(recorder.to_target) == while_running)
            assert watcher.data() == leaver.data() == {"from/first": 1, "from/second": 2}

            def heartbeats() -> int:
                return sum(frame["type"] == "heartbeat" for frame in recorder.to_target)

            eventually(lambda: listed(watcher)["second"]["heartbeatCount"] == heartbeats())

            assert second.workers[0].stop() == 0
            eventually(lambda: watcher.statuses() == {"second": "inactive"})
            assert types(recorder.to_target) == while_running | {"leave"}


# The specification's nine environment variables


def test_node_joins_bootstrap_peer(second: Client) -> None:
    assert listed(second)["first"]["status"] == "active"


def test_public_url_is_advertised_as_gossip_endpoint(pair: Pair, first: Client) -> None:
    assert listed(first)["second"]["gossipEndpoint"] == announced(pair.second)


@with_short_intervals
def test_gossip_round_runs_every_interval_with_fanout_peers(first: Client) -> None:
    began = time.time()
    rounds: list[int] = []
    with ExitStack() as stack:
        peers = [stack.enter_context(native(first, f"listener-{name}")) for name in "abc"]

        def has_enough_rounds() -> bool:
            now = time.time()
            frames = [frame for peer in peers for frame in read_to(peer, now)]
            rounds.extend(each["data"]["timestamp"] for each in frames if exchange(each) == "round")
            return len(rounds) >= 15

        eventually(has_enough_rounds)
    assert len(set(rounds)) == len(rounds), "a round went to several peers"
    assert max(rounds) / 1000 - began >= (len(rounds) - 1) * INTERVAL * 0.9
    assert shortest_gap(rounds) < INTERVAL * 4


@with_short_intervals
def test_gossip_stops_at_hop_limit_and_anti_entropy_reaches_remaining_nodes(
    first: Client, second: Client
) -> None:
    with native(first, "far") as far:
        eventually(lambda: second.statuses().get("far") == "active")
        second.set("hop/two", 1)
        eventually(lambda: first.data("hop/two"))
        first.set("hop/one", 1)
        frames = read_until(far, lambda frame: "hop/one" in keys(frame))
        assert "hop/two" not in keys(*frames)
        assert frames[-1]["hops"] == 0
        far.send("sync", [entry("hop/back")], hops=5)
        eventually(lambda: second.data("hop/back"))


@pytest.mark.parametrize("joined", [specified, native])
@with_short_intervals
def test_heartbeats_go_to_every_peer_at_their_interval(first: Client, joined: Any) -> None:
    began = time.time()
    with joined(first, f"{joined.__name__}-hearer") as peer:
        beats = [
            read_until(peer, lambda frame: frame["type"] == "heartbeat")[-1]["timestamp"]
            for _ in range(8)
        ]
    # The first heartbeat may be a late one, which the second follows immediately.
    assert beats[-1] / 1000 - began >= (len(beats) - 2) * HEARTBEAT * 0.9
    assert shortest_gap(beats) < HEARTBEAT * 2


@with_short_intervals
def test_heartbeat_count_increases_for_peer_with_longer_heartbeat_interval(first: Client) -> None:
    with native(first, "modest") as peer:
        before = listed(first)["modest"]
        for _ in range(4):
            read_until(peer, lambda frame: frame["type"] == "heartbeat")
            read_until(peer, lambda frame: exchange(frame) == "ping")
            read_to(peer, time.time())
        eventually(lambda: listed(first)["modest"]["heartbeatCount"] >= 4)
        assert listed(first)["modest"]["lastSeen"] > before["lastSeen"]


# Each of the next two tests has its own node, so that its short timeout can't affect other tests.
# tests/simulation/test_explicit_settings.py checks that a suspicion doesn't come late.


@pytest.mark.parametrize("settings", [SETTINGS | SHORT_SUSPICION], ids=["short"])
def test_a_silent_peer_is_suspected_after_the_suspicion_timeout(
    tmp_path: Path, settings: dict[str, str]
) -> None:
    with make(tmp_path, "first", **settings) as node:
        first, began = node.clients[0], time.monotonic()
        with dialed(first.port, "silent", reads=False) as peer:
            peer.join()
            eventually(lambda: first.statuses() == {"silent": "suspected"}, within=PROMPTLY)
            assert time.monotonic() - began >= SUSPICION


@pytest.mark.parametrize("settings", [SETTINGS | AUTO_SUSPICION | SHORT_CLEANUP], ids=["short"])
def test_an_inactive_peer_is_removed_after_the_cleanup_timeout(
    tmp_path: Path, settings: dict[str, str]
) -> None:
    with make(tmp_path, "first", **settings) as node:
        first = node.clients[0]
        with specified(first, "gone") as peer:
            began = time.monotonic()
            peer.send("leave", {"reason": "shutdown"})
            # The peer must have left, because a peer that fails stays in the list as `lost`.
            # Stop waiting before the default timeout of 60 seconds would expire.
            eventually(lambda: "gone" not in first.statuses(), within=45)
        assert time.monotonic() - began >= CLEANUP


@with_short_intervals
def test_duplicate_message_id_is_ignored_until_evicted_from_history(first: Client) -> None:
    with specified(first, "repeater") as peer:
        peer.send("gossip", entry("id/first"), messageId="same")
        peer.send("gossip", entry("id/remembered"), messageId="same")
        for _ in range(HISTORY):
            peer.send("gossip", entry("id/first"))
        peer.send("gossip", entry("id/forgotten"), messageId="same")
        eventually(lambda: first.data("id/").keys() == {"id/first", "id/forgotten"})


@pytest.mark.full
def test_paused_node_is_suspected_after_timeout_and_crashed_node_sooner(tmp_path: Path) -> None:
    # The suspicion timeout of `LONG_TIMEOUTS` is longer than this wait, so it can't be the cause.
    with started(tmp_path / "long", SETTINGS) as (watching, watched):
        watched.kill()
        node = watching.clients[0]
        eventually(lambda: node.statuses() == {"second": "suspected"}, within=PROMPTLY)

    with started(tmp_path, SETTINGS | SHORT_SUSPICION | SHORT_CLEANUP) as (watching, watched):
        node, processes = watching.clients[0], (*watched.web, *watched.workers)
        for process in processes:
            process.pause()
        eventually(lambda: node.statuses() == {"second": "suspected"})
        seen = datetime.fromisoformat(listed(node, "?status=all")["second"]["lastSeen"])
        assert time.time() - seen.timestamp() >= SUSPICION
        for process in processes:
            process.resume()
        eventually(lambda: node.statuses() == {"second": "active"})

        watched.kill()
        eventually(lambda: node.statuses() == {"second": "suspected"})
        assert node.stats()["totalPeers"] == 1
        eventually(lambda: node.statuses() == {"second": "lost"}, within=PROMPTLY)
        assert (node.stats()["totalPeers"], list(listed(node))) == (0, ["first"])

        with specified(node, "witness") as peer:
            watching.workers[0].signal_stop()
            read_until(peer, lambda frame: frame["type"] == "leave")


# The specification's seven HTTP endpoints, except `/gossip/health`, which is tested below


def test_peers_endpoint_lists_active_nodes(first: Client) -> None:
    peers = listed(first)
    assert peers.keys() >= {"first", "second"}
    assert {peer["status"] for peer in peers.values()} == {"active"}


def test_stats_endpoint_counts_peers_messages_and_gossip_rounds(first: Client) -> None:
    # `lastGossipTime` is null until the first round.
    eventually(lambda: first.stats()["lastGossipTime"])
    before = first.stats()
    assert before["totalPeers"] >= before["activePeers"] >= 1
    counters = "messagesSent", "messagesReceived", "gossipRounds", "lastGossipTime"
    eventually(lambda: all(first.stats()[name] > before[name] for name in counters))


def test_posted_key_appears_in_data_and_state_endpoints_of_other_node(
    first: Client, second: Client
) -> None:
    value = {"status": "active", "timestamp": 1234567890}
    before = second.get("/gossip/state").json["state"]
    answer = first.post("node-status", value)
    assert (answer.status, answer.json["success"]) == (201, True)
    eventually(lambda: second.read("node-status").json == {"success": True, "data": value})
    assert second.get("/gossip/data").json["data"]["node-status"] == value
    state = second.get("/gossip/state").json["state"]
    held = state["data"]["node-status"]
    assert (state["nodeId"], held["value"]) == ("second", value)
    assert held["version"] == answer.json["version"]
    assert state["version"] > before["version"]
    assert state["lastUpdated"] > before["lastUpdated"]


# The specification's three health states


def test_health_goes_from_isolated_to_healthy_to_degraded_as_peers_join_and_crash(
    tmp_path: Path,
) -> None:
    began = time.time()
    # The suspicion timeout is longer than the default cleanup timeout, and too long to expire
    # during the test. Only a crashed peer can therefore become suspected.
    with make(tmp_path, "lone", GOSSIP_INTERVAL="10") as lone:
        node = lone.clients[0]
        health = node.health()
        assert (health["status"], health["gossip"]["rounds"]) == ("isolated", 0)
        assert health["connectivity"] == {"hasActivePeers": False, "isGossiping": False}
        updated = node.get("/gossip/state").json["state"]["lastUpdated"]
        assert began <= datetime.fromisoformat(updated).timestamp() <= time.time()
        assert node.get("/health").status == 200

        with native(node, "stays"):
            eventually(lambda: node.health()["status"] == "healthy")
            eventually(lambda: all(node.health()["connectivity"].values()))
            for name in "crashes", "crashes-too":
                with native(node, name, gossipEndpoint=f"ws://127.0.0.1:{free_port()}/ws"):
                    pass
            counts = {"total": 3, "active": 1, "suspected": 2}
            eventually(lambda: node.health()["peers"] == counts)
            assert node.health()["status"] == "degraded"
