"""Sends the same requests to a real Consul and to a node. Only known differences are allowed."""

import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import pytest

from tests.support.clients.consul_programs import running
from tests.support.clients.node_client import Answer, Client
from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.full]

ODD = ("a%20b", "a%2Fb", "%C3%BC%F0%9F%99%82", "a%3Fb%23c%25", "a+b&c=d", "%22%3C%5C")

IGNORED = (
    *("pretty", "pretty&pretty", "near=_agent", "merge-central-config", "stale&max_stale=5s"),
    *("leader", "cached", "filter=", "ns=", "partition=", "peer=", "token="),
)

SAME = [
    *("GET ?keys", "GET ?recurse", "GET missing", "GET missing?raw", "GET no/?recurse"),
    *("GET no/?keys", "DELETE missing", "DELETE no/?recurse", "DELETE missing?cas=7"),
    *("PUT app/a one", "PUT app/b/c two", "PUT app/b/d three", "PUT app-x four", "PUT app five"),
    *("PUT app/empty", "GET app/empty", "GET app/empty?raw"),
    *("PUT app/dir/", "GET app/dir/", "GET app/dir", "GET app/dir/?keys&separator=/"),
    *("GET app/a", "GET app%2Fa", "GET app/a?raw", "GET app/a?consistent=", "GET app/a?stale"),
    *("GET app/a?dc=dc1", "GET app/a?index=0", "GET app/a?index=", "GET app/a?wait=1m30s"),
    *("GET app?recurse", "GET app/?recurse=1", "GET app/?recurse=false", "GET app/?recurse&raw"),
    *("GET app?keys", "GET app/?keys&recurse", "GET ?keys&separator=/", "GET app?keys&separator=/"),
    *("GET app/?keys=&separator=%2F", "GET app?keys&separator=/b", "GET app?keys&separator="),
    "GET app/?recurse&separator=/",
    *(f"GET app/?recurse&{option}" for option in IGNORED),
    *(line for key in ODD for line in (f"PUT odd/{key} x", f"GET odd/{key}")),
    *("GET odd/?keys", "GET odd/?recurse"),
    *('PUT json {"a": 1.0}', "GET json?raw", "PUT number 007", "GET number"),
    *('PUT text "ü\\n\x00\r\n ', "GET text", "GET text?raw", "PUT flag?flags=0 x", "GET flag"),
    *("PUT cas?cas=0 first", "PUT cas?cas=0 second", "PUT cas?cas=1 third", "GET cas"),
    *("PUT cas?cas=NOW fourth", "GET cas", "PUT none?cas=5 x", f"PUT cas?cas={2**64 - 1} x"),
    *("DELETE cas?cas=0", "DELETE cas?cas=1", "GET cas", "DELETE cas?cas=NOW", "GET cas"),
    *("PUT cas?cas=0 again", "GET cas"),
    *("DELETE app/dir/", "DELETE app/b?recurse", "DELETE app/a", "GET ?recurse"),
]
"""Requests with identical responses: the method, the path under `/v1/kv/`, and the body.

`NOW` is replaced with the key's current `ModifyIndex`.
"""
REFUSED = ["GET ", "PUT ", "DELETE ", "DELETE a?recurse&cas=1", "GET a?index=x", "GET a?wait=5"]
DIFFERENT = [
    ("PUT d?flags=1 x", 200, 501),
    ("PUT d \udcff", 200, 501),
    ("PUT d " + "x" * 200_000, 200, 413),
    ("PUT " + "k" * 513, 200, 400),
    ("PUT a//b x", 301, 200),
    ("PUT a%0Ab x", 400, 200),
    ("PUT d?acquire=none x", 500, 501),
    ("PUT d?cas=x x", 500, 400),
    ("PUT d?cas=1&cas=1 x", 200, 400),
    ("GET none?unknown", 404, 501),
    ("GET none?token=x", 404, 401),
    ("GET none?dc=other", 500, 501),
    ("GET none?stale&consistent", 400, 404),
    ("DELETE ?recurse", 200, 400),
]
"""Each row has a request, Consul's status and the node's status. The manual describes each one."""


@pytest.fixture(scope="module")
def both(real: NodeProcess, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Client]]:
    """Two clients: the first for a real Consul agent, and the second for the node."""
    directory = tmp_path_factory.mktemp("consul")
    ports = dict(zip(("http", "serf_lan", "server"), free_ports(3), strict=True))
    settings = {
        "node_name": "one",
        "bind_addr": "127.0.0.1",
        "client_addr": "127.0.0.1",
        "disable_update_check": True,
        "connect": {"enabled": False},
        "ports": ports | {"dns": -1, "grpc": -1, "serf_wan": -1},
        "service": {"name": "shop", "address": "10.0.0.1", "port": 8080, "tags": ["v1"]},
    }
    (directory / "consul.json").write_text(json.dumps(settings))
    consul = Client(ports["http"])

    def serves() -> bool:
        with suppress(OSError):
            return b"shop" in consul.get("/v1/catalog/services").body
        return False

    with running(directory, ["consul", "agent", "-dev", "-config-file=consul.json"]):
        eventually(serves)
        yield [consul, real.client]


def send(client: Client, line: str) -> Answer:
    method, path, body = [*line.split(" ", 2), ""][:3]
    if "NOW" in path:
        [pair] = client.get(f"/v1/kv/{path.partition('?')[0]}").json
        path = path.replace("NOW", str(pair["ModifyIndex"]))
    return client.request(method, f"/v1/kv/{path}", body.encode(errors="surrogateescape") or None)


def comparable(answer: Answer, line: str) -> Any:
    """Normalize a response, ignoring index numbers, JSON spacing and a raw value's content type."""
    headers = {
        name.lower(): int(value) > 0 if name.lower() == "x-consul-index" else value
        for name, value in answer.headers.items()
        if name.lower().startswith("x-consul-")
    }
    if not answer.body or line.endswith("?raw"):
        return answer.status, headers, answer.body
    body = json.loads(
        answer.body,
        object_hook=lambda pair: pair | {n: pair[n] > 0 for n in ("CreateIndex", "ModifyIndex")},
    )
    return answer.status, headers, answer.headers["Content-Type"], body


def test_kv_responses_match_real_consul(both: list[Client]) -> None:
    for line in SAME:
        theirs, ours = (comparable(send(client, line), line) for client in both)
        assert ours == theirs, line


@pytest.mark.parametrize("line", REFUSED)
def test_consul_and_node_both_reject_invalid_request_with_400(
    both: list[Client], line: str
) -> None:
    assert [send(client, line).status for client in both] == [400, 400]


@pytest.mark.parametrize(("line", "theirs", "ours"), DIFFERENT, ids=lambda x: str(x)[:30])
def test_known_differences_from_consul_have_expected_statuses(
    both: list[Client], line: str, theirs: int, ours: int
) -> None:
    assert [send(client, line).status for client in both] == [theirs, ours]


@pytest.mark.parametrize(
    ("query", "change"),
    [
        ("w1?", "PUT w1 new"),
        ("w2/old?", "PUT w2/old new"),
        ("w3/old?", "DELETE w3/old"),
        ("w4/?recurse&", "PUT w4/new x"),
        ("w5/?keys&", "DELETE w5/?recurse"),
    ],
)
def test_blocking_queries_time_out_and_wake_like_real_consul(
    both: list[Client], query: str, change: str
) -> None:
    seen = []
    for client in both:
        send(client, f"PUT {query[:2]}/old x")
        index = send(client, f"GET {query}").headers["X-Consul-Index"]
        began = time.monotonic()
        unchanged = send(client, f"GET {query}index={index}&wait=300ms")
        assert time.monotonic() - began >= 0.3
        assert unchanged.headers["X-Consul-Index"] == index
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(send, client, f"GET {query}index={index}&wait=60s")
            with pytest.raises(TimeoutError):
                waiting.result(0.3)
            send(client, change)
            changed = waiting.result()
        assert changed.headers["X-Consul-Index"] != index
        seen.append([comparable(answer, query) for answer in (unchanged, changed)])
    assert seen[1] == seen[0]


@pytest.mark.parametrize("side", [0, 1], ids=["consul", "node"])
def test_index_of_single_key_equals_modify_index(both: list[Client], side: int) -> None:
    client = both[side]
    index = send(client, "GET index/k").headers["X-Consul-Index"]
    for value in ("one", "two"):
        send(client, f"PUT index/k {value}")
        send(client, "PUT index/other x")
        changed = send(client, f"GET index/k?index={index}")
        index = str(changed.json[0]["ModifyIndex"])
        began = time.monotonic()
        unchanged = send(client, f"GET index/k?index={index}&wait=300ms")
        assert time.monotonic() - began >= 0.3
        answers = changed, unchanged, send(client, "GET index/k"), send(client, "GET index/k?raw")
        assert {answer.headers["X-Consul-Index"] for answer in answers} == {index}
    assert [send(client, f"PUT index/k?cas={index} x").json for _ in range(2)] == [True, False]
    send(client, "DELETE index/?recurse")
    assert int(send(client, f"GET index/k?index={index}").headers["X-Consul-Index"]) > int(index)


OWN = {"ID", "ServiceID", "NodeID", "CheckID", "Output", "Name", "Addr", "Port", "Address", "Tags"}
"""Fields whose values may differ between Consul and the node, except inside `Service`."""


def assert_part(ours: Any, theirs: Any, free: set[str] = OWN) -> None:
    """Assert that each of the node's fields is in Consul's response, with the same type.

    The values must be equal too, except for `Checks` and the fields in `free`.
    """
    assert type(ours) is type(theirs) or theirs is None
    if isinstance(ours, list):
        assert len(ours) == len(theirs)
        for pair in zip(ours, theirs, strict=True):
            assert_part(*pair)
    elif isinstance(ours, dict):
        for name, value in ours.items():
            if name in free or name == "Checks":
                assert type(value) is type(theirs[name]), name
            else:
                assert_part(value, theirs[name], {"ID"} if name == "Service" else OWN)
    else:
        assert ours == theirs


@pytest.mark.parametrize(
    "path",
    [
        *("catalog/services", "catalog/nodes", "agent/members", "agent/self"),
        *("catalog/service/shop", "catalog/service/none", "catalog/service/shop?tag=v2"),
        *("health/service/shop?passing", "health/service/shop?tag=v1", "health/service/none"),
        *("health/service/shop?tag=v1&tag=v2", "health/state/critical"),
        *("health/service/shop?tag=V1", "catalog/service/shop?tag=V1&tag=v1"),
        *("health/service/shop?near=_agent&pretty&filter=", "catalog/nodes?near=one"),
    ],
)
def test_catalog_responses_are_subset_of_real_consul_responses(
    both: list[Client], path: str
) -> None:
    theirs, ours = (client.get(f"/v1/{path}") for client in both)
    assert ours.status == theirs.status == 200
    assert_part(ours.json, theirs.json)
