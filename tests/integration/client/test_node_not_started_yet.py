"""Tests watches, waits and listeners that are opened before their node has started."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Thread

import pytest

from gossipnode.client import Client, Unreachable
from tests.support.clients.both_clients import Connect
from tests.support.network.closed_port import CLOSED
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess, started
from tests.support.nodes.shared_node import url
from tests.support.waiting import DEADLINE, eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

STREAMS: dict[str, Callable[[Client], object]] = {
    "watch": lambda client: next(client.watch("k", current=True)),
    "members": lambda client: next(client.watch_members(current=True)),
    "wait": lambda client: client.wait("k"),
    "listen": lambda client: client.listen(),
}


def test_streams_wait_for_node_to_open_port(
    connect: Connect, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    node = NodeProcess(free_port(), tmp_path / "node")
    with ThreadPoolExecutor(len(STREAMS)) as threads:
        begun = [
            threads.submit(begin, connect(url(node), startup_timeout=30))
            for begin in STREAMS.values()
        ]
        eventually(lambda: caplog.text.count("for the node to start") == len(STREAMS))
        with node:
            node.client.set("k", 1)
            assert all(each.result(DEADLINE) for each in begun)
    assert caplog.text.count("for the node to start") == len(STREAMS)


@pytest.mark.full
def test_on_synced_waits_until_new_node_has_caught_up(
    connect: Connect, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    old = NodeProcess(free_port(), tmp_path / "old")
    with old:
        old.client.set("k", 1)
    peers = {"GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{old.port}/ws"}
    new = NodeProcess(free_port(), tmp_path / "new", settings=peers)
    seen: list[object] = []

    def follow() -> None:
        client = connect(url(new), startup_timeout=60)
        for change in client.watch("k", current=True, on_synced=lambda: seen.append("synced")):
            seen.append(change.value)
            if change.value == 2:
                return

    with started(new):
        (thread := Thread(target=follow, daemon=True)).start()
        eventually(lambda: seen or "(provisional)" in caplog.text)
        assert seen == []
        with old:
            eventually(lambda: seen == [1, "synced"])
            new.client.set("k", 2)
            thread.join(DEADLINE)


@pytest.mark.parametrize("seconds", [0, 0.3])
@pytest.mark.parametrize("name", STREAMS)
def test_stream_raises_unreachable_after_startup_timeout(
    connect: Connect, name: str, seconds: float, caplog: pytest.LogCaptureFixture
) -> None:
    began = time.monotonic()
    with pytest.raises(Unreachable):
        STREAMS[name](connect(f"http://127.0.0.1:{CLOSED}", retries=0, startup_timeout=seconds))
    assert time.monotonic() - began >= seconds
    # On a busy machine, the first attempt can use up the whole timeout. The client then raises the
    # error without announcing a wait.
    assert caplog.text.count("for the node to start") <= bool(seconds)
