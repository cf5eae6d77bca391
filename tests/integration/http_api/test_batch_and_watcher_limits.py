"""Tests the limits on batch size and on watchers, under each server and with a separate worker."""

import json
from collections.abc import Iterator

import pytest

from gossip.api.batches import MAX_BATCH
from gossip.runtime.streams.watchers import WATCHERS
from tests.support.clients.event_streams import read_until, watchers
from tests.support.clients.node_client import Client
from tests.support.clients.tls_client import TlsClient
from tests.support.marks import mostly_full
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.servers.nginx import NAME, below_a_path, nginx
from tests.support.waiting import eventually

TOKEN = "a-token-of-the-test"
SETTINGS = {
    "GOSSIP_API_TOKENS": TOKEN,
    "PUBLIC_URL": f"https://{NAME}/node1",
    "GOSSIP_READ_ACCESS": "open",
}
HEADERS = {"Authorization": f"Bearer {TOKEN}"}
USUAL_LIMIT = ("sh", "-c", 'ulimit -S -n 1024; exec "$@"', "sh")


@pytest.fixture(scope="module", params=mostly_full(["rungossip", "daphne", "web process"]))
def node(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[NodeProcess]:
    directory = tmp_path_factory.mktemp("many") / "node"
    whole: NodeProcess | ScaledNode
    if request.param == "web process":
        whole = ScaledNode(directory, web=1, workers=1, settings=SETTINGS)
        processes = [*whole.web, *whole.workers]
    else:
        whole = NodeProcess(free_port(), directory, launch=Launch(request.param), settings=SETTINGS)
        processes = [whole]
    for process in processes:
        process.prefix = USUAL_LIMIT
    with whole:
        yield processes[0]


def takes_a_mebibyte_only_as_a_batch(client: Client, root: str) -> None:
    writes = [{"key": f"large/{number}", "value": "x" * 1_000} for number in range(1_000)]
    body = json.dumps({"writes": writes}).encode().ljust(MAX_BATCH)
    sent = (("batch", body), ("batch", body + b" "), ("data", body))
    answers = [client.request("POST", f"{root}/gossip/{to}", text, **HEADERS) for to, text in sent]
    assert [answer.status for answer in answers] == [200, 413, 413]
    assert len(answers[0].json["results"]) == len(writes)
    assert str(MAX_BATCH) in answers[1].json["message"]


def test_only_batch_endpoint_accepts_one_mebibyte_body(node: NodeProcess) -> None:
    takes_a_mebibyte_only_as_a_batch(node.client, "")


@pytest.mark.full
def test_shipped_nginx_config_accepts_largest_batch(node: NodeProcess) -> None:
    with nginx([node.port], below_a_path) as proxy:
        takes_a_mebibyte_only_as_a_batch(TlsClient(proxy), "/node1")


def test_watchers_up_to_limit_receive_write_and_extra_watcher_gets_503(node: NodeProcess) -> None:
    with watchers(node.port, ["key=config"] * WATCHERS) as streams:
        refused = node.client.get("/gossip/events")
        assert refused.status == 503
        assert "at its limit of" in refused.json["message"]
        assert "event=watchers_refused" in node.output.read_text()
        assert node.client.request("PUT", "/gossip/data/config", b"4711", **HEADERS).status == 201
        for stream in streams:
            read_until(stream, b'"value":4711')
    eventually(lambda: node.client.stats()["watchers"] == 0)
