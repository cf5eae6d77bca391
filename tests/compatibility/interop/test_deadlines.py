"""Tests for query deadlines in a cluster with a node of release 0.2.0, which has no deadlines."""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest

from gossipnode.client import Client
from tests.support.network.ports import free_ports
from tests.support.nodes.earlier_releases import checkout, run_from
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


@contextmanager
def listening(node: NodeProcess) -> Iterator[Iterator[Any]]:
    """Yield the messages that reach this node from now on."""
    with httpx.stream("GET", f"{url(node)}/gossip/messages", timeout=20, trust_env=False) as got:
        data = (json.loads(line[5:]) for line in got.iter_lines() if line.startswith("data:"))
        next(data)
        yield (each for each in data if "topic" in each)


def test_release_0_2_preserves_deadline_of_relayed_query_but_sets_none_on_own_queries(
    tmp_path: Path,
) -> None:
    old, left, right = nodes = [NodeProcess(port, tmp_path / str(port)) for port in free_ports(3)]
    run_from(old, checkout(tmp_path / "code", "0.2.0"))
    for node in left, right:
        # These two nodes advertise no URL, so they can communicate only through the old node.
        node.settings |= {"GOSSIP_BOOTSTRAP_PEERS": old.url, "GOSSIP_PUBLIC_URL": "none"}
    with ExitStack() as stack:
        clients = {stack.enter_context(n): stack.enter_context(Client(url(n))) for n in nodes}
        eventually(lambda: all(node.client.stats()["activePeers"] == 2 for node in nodes))
        heard = {node: stack.enter_context(listening(node)) for node in (old, right)}
        with clients[left].ask("new", None, wait=100) as replies:
            at_old, at_right = next(heard[old]), next(heard[right])
            assert at_right["deadline"] == pytest.approx((time.time() + 100) * 1000, abs=20_000)
            clients[old].send(at_old["reply"], "yes", to=at_old["from"])
            assert next(replies).value == "yes"
        with clients[old].ask("old", None, wait=100):
            query = next(heard[right])
        assert query["topic"] == "old"
        assert "deadline" not in query
