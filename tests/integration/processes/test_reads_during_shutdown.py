"""Tests the responses to reads while a process is stopping, or after its worker has stopped."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from threading import Event

import pytest
from websockets.sync.client import connect

from tests.support.core.frames import join, root
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.waiting import eventually

PATHS = (
    "/gossip/data/k",
    "/gossip/data/none",
    "/gossip/data",
    "/gossip/state",
    "/gossip/peers",
    "/",
)


@pytest.fixture(scope="module")
def scaled(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ScaledNode]:
    with ScaledNode(Path(tmp_path_factory.mktemp("stopping"), "node"), web=1, workers=1) as node:
        node.clients[0].set("k", 1)
        yield node


def statuses_during_a_stop(process: NodeProcess) -> set[int]:
    seen: set[tuple[str, int]] = set()
    ended = Event()

    def read(path: str) -> None:
        while not ended.is_set():
            try:
                seen.add((path, process.client.get(path).status))
            except OSError:
                ended.wait(0.01)

    with ThreadPoolExecutor(len(PATHS)) as threads:
        readers = [threads.submit(read, path) for path in PATHS]
        try:
            eventually(lambda: len(seen) >= len(PATHS))
            process.stop()
        finally:
            ended.set()
    for reader in readers:
        reader.result()
    return {status for _, status in seen}


@pytest.mark.parametrize("launch", [Launch.RUNGOSSIP, Launch.DAPHNE])
def test_stopping_web_process_never_returns_500_for_reads(
    scaled: ScaledNode, launch: Launch
) -> None:
    [web] = scaled.web
    web.kill()
    web.launch = launch
    web.bring_up()
    assert statuses_during_a_stop(web) - {503} == {200, 404}


def test_web_process_sets_stale_header_while_worker_is_stopped(scaled: ScaledNode) -> None:
    [web], [worker] = scaled.web, scaled.workers

    def marks() -> set[str | None]:
        return {web.client.get(path).headers.get("Gossip-Stale") for path in PATHS[:-1]}

    web.kill()
    web.bring_up()
    assert marks() == {None}
    worker.stop()
    assert marks() == {"worker"}
    assert web.client.read("k").json["data"] == 1
    worker.bring_up()
    assert marks() == {None}


def test_read_waiting_for_initial_sync_gets_503_on_shutdown(node: NodeProcess) -> None:
    node.bring_up()
    with connect(node.url, proxy=None) as older:
        # Act as a peer from an older cluster that claims to have entries but never sends them. The
        # node then stays in its initial sync.
        frame = join("older", gossip_endpoint=None)
        frame["data"]["root"] = root(1_000)
        older.send(json.dumps(frame))
        eventually(lambda: not node.client.is_ready())
        with closing(HTTPConnection("127.0.0.1", node.port, timeout=10)) as reader:
            reader.request("GET", "/gossip/data/k")
            # Once this second request has been answered, the node has started handling the read.
            assert node.client.get("/gossip/peers").headers["Gossip-Stale"] == "behind"
            assert node.stop() == 0
            assert reader.getresponse().status == 503
    assert "Traceback" not in node.output.read_text()
