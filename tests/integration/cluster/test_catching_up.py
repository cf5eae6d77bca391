"""What clients see while a node starts, catches up with its cluster, or stops."""

import json
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from websockets.sync.client import connect

from gossip.conf.cluster_key import new_key, write_key
from gossip.core.replica.entries import Entry
from tests.integration.cluster_keys import give
from tests.support.clients.node_client import Answer, Client
from tests.support.core.frames import join, root, sync
from tests.support.docs.manual import section
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.prefilled_database import fill
from tests.support.waiting import eventually

Make = Callable[..., NodeProcess]


@pytest.fixture
def make(tmp_path: Path) -> Iterator[Make]:
    """Return a function that creates a node with the given bootstrap peers.

    All created nodes are killed after the test.
    """
    made: list[NodeProcess] = []

    def node(*peers: NodeProcess, **settings: str) -> NodeProcess:
        settings["GOSSIP_BOOTSTRAP_PEERS"] = ",".join(peer.url for peer in peers)
        made.append(NodeProcess(free_port(), tmp_path / f"node-{len(made)}", settings=settings))
        return made[-1]

    yield node
    for each in made:
        each.kill()


def first_answer(ask: Callable[[], Answer]) -> Answer:
    """Retry a request until the starting node accepts the connection, and return the response."""

    def asked() -> Answer | None:
        try:
            return ask()
        except OSError:
            return None

    answer = eventually(asked, pause=0.005)
    assert answer is not None
    return answer


def create(client: Client, key: str) -> Answer:
    body = json.dumps({"key": key, "value": "default", "ifVersion": 0}).encode()
    return client.request("POST", "/gossip/data", body)


def test_first_read_on_new_node_waits_for_short_initial_sync(make: Make) -> None:
    first = make()
    first.bring_up()
    first.client.set("k", 1)
    second = make(first)
    second.start()
    state = first_answer(lambda: second.client.get("/gossip/state")).json["state"]
    assert (list(state["data"]), state["dataCount"]) == (["k"], 1)


def test_node_bootstraps_cluster_if_bootstrap_peer_starts_late(make: Make) -> None:
    later = make()
    early = make(later, GOSSIP_FOUND_AFTER="1000")
    early.bring_up()
    assert create(early.client, "k").status == 201
    later.bring_up()
    eventually(lambda: later.client.read("k").status == 200)


@pytest.mark.full
def test_troubleshooting_steps_make_node_ready_after_its_peers_are_gone(make: Make) -> None:
    steps = section("docs/operating/troubleshooting.md", "The peers that had the data are gone")
    node = make(make())
    node.start()
    first_answer(lambda: node.client.read("own"))
    node.client.set("own", 1)
    eventually(lambda: "This node keeps waiting" in str(node.client.health()))
    node.stop()
    node.settings |= dict(re.findall(r"`(\w+)=(\w+)`", steps))
    node.bring_up()
    node.stop()
    del node.settings["GOSSIP_FOUND_AFTER"]
    node.bring_up()
    assert node.client.data() == {"own": 1}


def test_node_returns_503_for_missing_keys_while_catching_up(make: Make) -> None:
    node = make()
    node.bring_up()
    client = node.client
    client.set("held", 1)
    with connect(node.url, proxy=None) as older:
        # Pretend to be a peer from an older cluster that announces 1,000 entries but never sends
        # them, so that the node keeps catching up.
        frame = join("older", gossip_endpoint=None)
        frame["data"]["root"] = root(1_000)
        older.send(json.dumps(frame))
        eventually(lambda: not client.is_ready())
        assert "catching-up: this node has 1 of 1000 entries" in client.health()["reasons"]
        assert client.read("held").json["data"] == 1
        assert client.post("plain", 1).status == 201
        asked = [
            lambda: client.read("other"),
            lambda: client.delete("other"),
            lambda: create(client, "other"),
            *(lambda p=path: client.get(f"/gossip/{p}") for path in ("data", "state", "events")),
        ]
        with ThreadPoolExecutor(len(asked)) as pool:
            for answer in pool.map(lambda ask: ask(), asked):
                assert (answer.status, answer.headers["Retry-After"]) == (503, "1")
                assert "catching up" in answer.json["message"]


def test_stopping_node_sends_unreplicated_entries_to_peer(make: Make) -> None:
    # Ensure that only the handover at shutdown can replicate the entry. Anti-entropy runs once an
    # hour, and the entry arrives with `hops=0`, so it isn't forwarded.
    leaving = make(GOSSIP_INTERVAL="3600000")
    staying = make(leaving, GOSSIP_INTERVAL="3600000")
    for node in leaving, staying:
        node.bring_up()
    with connect(leaving.url, proxy=None) as third:
        third.send(json.dumps(join("third", gossip_endpoint=None)))
        third.send(json.dumps(sync("third", Entry("only here", 1, b"1"), hops=0)))
        eventually(lambda: leaving.client.read("only here").status == 200)
    assert staying.client.read("only here").status == 404
    assert leaving.stop() == 0
    assert staying.client.read("only here").status == 200
    assert "not_handed_over" not in leaving.output.read_text()


def test_node_over_quota_starts_and_rejects_only_writes_that_add_data(make: Make) -> None:
    node = make(GOSSIP_MAX_STATE_BYTES="2000000")
    fill(node, {f"k{number}": "x" * 100_000 for number in range(25)})
    node.bring_up()
    client = node.client
    refused = client.post("new", 1)
    assert refused.status == 507
    assert "GOSSIP_MAX_STATE_BYTES" in refused.json["message"]
    assert client.health()["reasons"][0].startswith("quota: ")
    assert client.post("k0", "y" * 100_000).status == 201
    assert [client.delete(f"k{number}").status for number in range(11)] == [200] * 11
    assert client.post("new", 1).status == 201
    assert client.health()["reasons"] == []


def test_wrong_cluster_key_makes_reads_fail_and_both_nodes_report_why(make: Make) -> None:
    old = make()
    new = make(old, GOSSIP_NODE_NAME="replacement", GOSSIP_FOUND_AFTER="1000")
    give([old], write_key(new_key()))
    give([new], write_key(new_key()))
    old.bring_up()
    old.client.set("setting", "chosen")
    new.start()
    assert first_answer(lambda: new.client.read("setting")).status == 503
    assert not new.client.is_ready()
    assert new.client.health()["reasons"][0].startswith("refused: ")
    [line, *_] = [line for line in old.output.read_text().splitlines() if "not_admitted" in line]
    assert "name=replacement" in line
    assert new.url in line


def test_empty_node_started_before_its_peer_does_not_overwrite_existing_key(make: Make) -> None:
    old = make()
    old.bring_up()
    old.client.set("setting", "chosen")
    old.stop()
    new = make(old)
    new.start()
    missing = first_answer(lambda: new.client.read("setting"))
    assert (missing.status, missing.headers["Gossip-Stale"]) == (503, "provisional")
    assert (create(new.client, "setting").status, new.client.is_ready()) == (503, False)
    new.client.set("own", 1)
    old.bring_up()
    new.wait_ready()
    assert "Gossip-Stale" not in new.client.read("setting").headers
    eventually(lambda: old.client.data() == new.client.data() == {"setting": "chosen", "own": 1})


def test_restarted_node_lists_all_members_in_first_response(make: Make) -> None:
    first = make()
    first.bring_up()
    others = [make(first), make(first)]
    for node in others:
        node.bring_up()
    first.stop()
    first.start()
    listed = first_answer(lambda: first.client.get("/gossip/peers")).json["peers"]
    assert [peer["status"] for peer in listed] == ["active"] * 3
