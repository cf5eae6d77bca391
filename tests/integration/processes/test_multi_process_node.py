"""Tests a cluster of one multi-process ("scaled") node and two single-process nodes.

Writes must reach every node, and every web process must serve the same data.
"""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.clients.node_client import dialed
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.multi_process_node import Mixed
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.quick


@pytest.fixture(scope="module")
def shared_mixed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mixed]:
    """Give the `mixed` fixture long timeouts, because none of these tests expects a takeover."""
    mixed = Mixed(tmp_path_factory.mktemp("mixed"), LONG_TIMEOUTS | {"GOSSIP_INTERVAL": "500"})
    yield mixed
    mixed.kill()


def test_multi_process_and_single_process_nodes_converge(mixed: Mixed) -> None:
    for number, client in enumerate(mixed.clients):
        client.set(f"converge/{number}", number)
    state = mixed.wait_equal()
    assert {key for key in state if key.startswith("converge/")} == {
        f"converge/{number}" for number in range(len(mixed.clients))
    }


def test_every_web_process_serves_node_history(mixed: Mixed) -> None:
    for client in mixed.scaled.clients:
        records = client.get("/gossip/history").json["history"]
        assert "started" in {record["kind"] for record in records}


def test_a_delete_reaches_every_process_and_the_other_nodes(mixed: Mixed) -> None:
    first, *others = mixed.scaled.clients
    first.set("gone", 1)
    assert first.delete("gone").status == 200
    for client in others:
        assert client.read("gone").status == 404
    single = mixed.single_process[0].client
    eventually(lambda: "gone" in single.state() and single.read("gone").status == 404)


@pytest.mark.full
def test_multi_process_node_serves_five_hundred_concurrent_reads(mixed: Mixed) -> None:
    client = mixed.scaled.clients[0]
    client.set("k", 1)
    paths = ["/gossip/stats", "/gossip/health", "/gossip/data", "/gossip/data/k", "/gossip/peers"]
    with ThreadPoolExecutor(500) as pool:
        answers = list(pool.map(lambda number: client.get(paths[number % 5]), range(500)))
    assert {answer.status for answer in answers} == {200}


@pytest.mark.full
def test_multi_process_node_applies_1_000_concurrent_writes_once_each(mixed: Mixed) -> None:
    clients = mixed.scaled.clients

    def write_and_read(number: int) -> tuple[int, int]:
        key = f"many/{number}"
        version = clients[number % 3].set(key, number)
        answer = clients[(number + 1) % 3].read(key)
        assert (answer.status, answer.json["data"]) == (200, number)
        return number, version

    with ThreadPoolExecutor(50) as pool:
        versions = dict(pool.map(write_and_read, range(1_000)))
    for client in clients:
        found = {key: entry for key, entry in client.state().items() if key.startswith("many/")}
        assert {key: entry["value"] for key, entry in found.items()} == {
            f"many/{number}": number for number in range(1_000)
        }
        # A write that was applied twice would have a later version.
        assert {key: entry["version"] for key, entry in found.items()} == {
            f"many/{number}": version for number, version in versions.items()
        }
    mixed.wait_equal()


def test_conditional_writes_at_several_processes_lose_no_update(mixed: Mixed) -> None:
    clients = mixed.scaled.clients
    clients[0].set("counter", 0)

    def add(number: int) -> int:
        client = clients[number % 3]
        while True:
            read = client.read("counter")
            answer = client.request(
                "PUT",
                "/gossip/data/counter",
                b"%d" % (read.json["data"] + 1),
                **{"If-Match": read.headers["ETag"]},
            )
            if answer.status == 201:
                return 1
            assert answer.status == 412, answer

    with ThreadPoolExecutor(6) as pool:
        added = sum(pool.map(add, range(60)))
    assert [client.read("counter").json["data"] for client in clients] == [added] * 3


def test_peers_connected_to_different_web_processes_see_same_node_id(mixed: Mixed) -> None:
    ports = [process.port for process in mixed.scaled.web[:2]]
    with dialed(ports[0], "peer-one") as one, dialed(ports[1], "peer-two") as two:
        names = set()
        for peer in (one, two):
            peer.join()
            answer = peer.receive()
            assert answer["type"] == "join"
            names.add(answer["from"])
        assert names == {mixed.scaled.clients[2].node_id()}
        eventually(lambda: {"peer-one", "peer-two"} <= mixed.scaled.clients[2].statuses().keys())


def test_separate_script_reads_and_writes_through_multi_process_node(mixed: Mixed) -> None:
    program = f"""
import django
django.setup()
from django.conf import settings
from gossip import services
from gossip.scaled import attached
with attached(settings.GOSSIP, within={DEADLINE}):
    entry = services.set("from a program", {{"a": 1}})
    print(services.get("from a program").version == entry.version, len(services.members()))
print(services.get("from a program").data)
"""
    first, last = mixed.scaled.web[0].run(program)[-2:]
    assert first.startswith("True ")
    assert last == "{'a': 1}"
    assert mixed.scaled.clients[1].read("from a program").json["data"] == {"a": 1}
