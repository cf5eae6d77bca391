"""Tests event streams with `current=true`, which send the existing keys before any changes.

The tests use real nodes, with one process and with several.
"""

import json
import socket
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest
from jsonschema_rs import validate

from gossip.api.schema import document
from gossipnode.client.sse import COMMENT, EventReader, ServerSentEvent
from tests.support.clients.node_client import Client
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess, started
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.full

KEYS = 12_000
COMPONENTS = document()["components"]


@pytest.fixture(params=["one process", "web process"])
def node(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Client]:
    if request.param == "one process":
        with NodeProcess(free_port(), tmp_path / "node") as alone:
            yield alone.client
    else:
        with ScaledNode(tmp_path / "node", web=1, workers=1) as scaled:
            yield scaled.clients[0]


def events(node: Client, path: str) -> Iterator[ServerSentEvent]:
    """Yield a stream's events, using a small receive buffer so that slow reads hold up the node."""
    connection, reader = HTTPConnection("127.0.0.1", node.port, timeout=DEADLINE), EventReader()
    try:
        connection.connect()
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 131_072)
        connection.request("GET", path)
        response = connection.getresponse()
        while received := response.read1(16_384):
            yield from (event for event in reader.read(received) if event.kind != COMMENT)
    finally:
        connection.close()


def post(node: Client, path: str, body: object) -> None:
    headers = {"Content-Type": "application/json"}
    assert node.request("POST", path, json.dumps(body).encode(), **headers).status < 300


def write(node: Client, numbers: range, value: str | None) -> None:
    what = {"delete": True} if value is None else {"value": value * 1_000}
    post(node, "/gossip/batch", {"writes": [{"key": f"k{n:05}", **what} for n in numbers]})


def test_slow_stream_reader_converges_to_node_data_during_writes(node: Client) -> None:
    for first in range(0, KEYS, 500):
        write(node, range(first, first + 500), "-")
    values: dict[str, Any] = {}
    synced = False
    for count, (kind, data, _) in enumerate(events(node, "/gossip/events?current=true")):
        assert kind != "end", data
        if kind == "data_set":
            values[data["key"]] = data["value"]
        elif kind == "data_deleted":
            values.pop(data["key"], None)
        elif kind == "synced":
            synced = True
            node.set("last", 1)
        if "last" in values:
            break
        if not synced and count % 250 == 0:
            turn = count // 250
            write(node, range(turn, KEYS + 500, 100), str(turn % 10) if turn % 7 else None)
    assert values == node.data()


def test_events_match_openapi_schemas(node: Client) -> None:
    node.set("a", 1)
    changes = events(node, "/gossip/events?current=true&beats=true&heartbeat=1")
    messages = events(node, "/gossip/messages?beats=true&heartbeat=1")
    seen = {"ChangeEvents": [next(changes) for _ in range(3)], "MessageEvents": [next(messages)]}
    node.delete("a")
    node.request("PUT", "/gossip/tags/a", b'"b"', **{"Content-Type": "application/json"})
    post(node, "/gossip/messages", {"topic": "t", "value": 1, "wait": 0.5})
    seen["ChangeEvents"] += [next(changes) for _ in range(3)]
    seen["MessageEvents"] += [next(messages) for _ in range(2)]
    for name, found in seen.items():
        for kind, data, _ in found:
            reference = COMPONENTS["schemas"][name]["properties"][kind]
            validate(reference | {"components": COMPONENTS}, data)
            described = COMPONENTS["schemas"][reference["$ref"].rpartition("/")[2]]
            assert data.keys() <= described["properties"].keys()


def test_stream_of_existing_keys_fails_with_503_on_node_that_has_never_synced(
    tmp_path: Path,
) -> None:
    silent = {"GOSSIP_BOOTSTRAP_PEERS": f"ws://127.0.0.1:{free_port()}/ws"}
    node = NodeProcess(free_port(), tmp_path / "node", settings=silent)
    with started(node):
        eventually(lambda: "event=listening" in node.output.read_text())
        eventually(lambda: node.client.get("/gossip/data").status == 200)
        refusal = node.client.get("/gossip/events?current=true")
        assert (refusal.status, refusal.headers["Gossip-Stale"]) == (503, "provisional")


def test_stream_ends_without_synced_event_if_worker_dies_while_sending_existing_keys(
    tmp_path: Path,
) -> None:
    with ScaledNode(tmp_path / "node", web=1, workers=1) as scaled:
        [node] = scaled.clients
        for first in range(0, KEYS, 500):
            write(node, range(first, first + 500), "-")
        stream = events(node, "/gossip/events?current=true")
        assert [next(stream).kind for _ in range(2)] == ["hello", "data_set"]
        scaled.active.kill()
        assert {event.kind for event in stream} == {"data_set", "end"}
