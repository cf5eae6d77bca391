"""Writes with the `copies` option, which wait until several nodes have stored the write.

The tests use real nodes, and fake responses from proxies.
"""

import json
import pickle
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from gossipnode.client import (
    AnswerLost,
    BadRequest,
    Client,
    ClientError,
    Unavailable,
    Unconfirmed,
    Write,
    batches,
    endpoints,
    in_batches,
)
from tests.gossipnode.client.responses import answer
from tests.support.clients.both_clients import Connect
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.shared_node import url

pytestmark = pytest.mark.quick


def line(key: str) -> bytes:
    return json.dumps({"key": key, "value": "new", "version": 100}).encode()


WRITES: dict[str, Callable[[Client, str, Any], object]] = {
    "set": lambda client, key, copies: client.set(key, "new", copies=copies),
    "delete": lambda client, key, copies: client.delete(key, copies=copies),
    "batch": lambda client, key, copies: client.batch([Write(key, "new")], copies=copies),
    "delete_prefix": lambda client, key, copies: client.delete_prefix(key, copies=copies),
    "merge": lambda client, key, copies: client.merge([line(key)], copies=copies),
}


def prepared(cluster: Cluster, key: str) -> str:
    """Store an initial value on both nodes, with a version so low that any write replaces it."""
    with Client(url(cluster.nodes[0])) as client:
        client.merge([json.dumps({"key": key, "value": "old", "version": 5}).encode()], copies=2)
    return key


def result_of(kind: str, key: str) -> dict[str, str]:
    return {} if kind.startswith("delete") else {key: "new"}


@pytest.mark.slow
@pytest.mark.parametrize("kind", WRITES)
def test_write_reaches_requested_number_of_replicas_or_rejects_impossible_number(
    cluster: Cluster, connect: Connect, kind: str, request: pytest.FixtureRequest
) -> None:
    key, client = prepared(cluster, request.node.name), connect(url(cluster.nodes[0]))
    with pytest.raises(Unavailable):
        WRITES[kind](client, key, 3)
    for wrong in (0, True, 2.0, "2", "many"):
        with pytest.raises(BadRequest, match="copies must be"):
            WRITES[kind](client, key, wrong)
    assert cluster.clients[0].data(key) == {key: "old"}
    WRITES[kind](client, key, "all")
    assert cluster.clients[1].data(key) == result_of(kind, key)


@pytest.mark.full
def test_replication_timeout_raises_unconfirmed_without_trying_another_node(
    cluster: Cluster, connect: Connect, request: pytest.FixtureRequest
) -> None:
    first, second = cluster
    keys = [prepared(cluster, f"{request.node.name}/{kind}/") for kind in WRITES]
    # The second URL is the frozen node. If a client retried its write there, it would raise
    # `AnswerLost` instead of `Unconfirmed`.
    clients = [connect([url(first), url(second)], timeout=3) for _ in WRITES]

    def write(kind: str, client: Client, key: str) -> None:
        with pytest.raises(Unconfirmed, match="was saved") as raised:
            WRITES[kind](client, key, 2)
        assert (raised.value.copies, first.client.data(key)) == (1, result_of(kind, key))

    with second.paused(), ThreadPoolExecutor(len(WRITES)) as threads:
        list(threads.map(write, WRITES, clients, keys))
    cluster.wait_whole()


@pytest.mark.parametrize(
    ("body", "error"),
    [
        ({"success": False, "message": "made", "copies": 2}, Unconfirmed),
        ({"message": "Endpoint request timed out"}, AnswerLost),
        (b"<h1>Gateway Timeout</h1>", AnswerLost),
    ],
)
def test_http_504_raises_different_errors_depending_on_whether_node_or_proxy_sent_it(
    body: object, error: type[ClientError]
) -> None:
    # This request doesn't ask for copies, but the node may require them by default.
    with pytest.raises(error) as raised:
        endpoints.delete("k", if_version=None).parse_response(answer(504, body, "DELETE"))
    if error is Unconfirmed:
        assert pickle.loads(pickle.dumps(raised.value)).copies == 2


def test_full_batch_stays_within_size_limit_with_copies_field() -> None:
    for size in range(batches.MAX_BATCH_BYTES - 50, batches.MAX_BATCH_BYTES - 30):
        for lines in in_batches([b"1" * (size // 2), b"1" * (size - size // 2), *[b"1"] * 30]):
            assert len(batches.merge(lines, "all").body or b"") <= batches.MAX_BATCH_BYTES
