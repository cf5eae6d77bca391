"""Tests for tags and messages in a cluster with a legacy node, which supports neither."""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

import httpx2
import pytest
import pytest_asyncio

from gossipnode.client import Client
from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.double.settings import Settings
from tests.compatibility.interop.mixed import active, running, soon
from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.waiting import eventually

pytestmark = [pytest.mark.full, pytest.mark.asyncio(loop_scope="module")]

MESSAGES = 20
"""How many messages to send, so that a route through the legacy node can't go unnoticed."""


class Mixed(NamedTuple):
    """The test cluster. `left` and `right` advertise no URL, so they can't connect directly."""

    legacy: Double
    left: NodeProcess
    right: NodeProcess
    bridge: NodeProcess
    """A node that all the others can connect to."""

    @property
    def nodes(self) -> list[NodeProcess]:
        return [self.left, self.right, self.bridge]

    def is_whole(self) -> bool:
        """Check that all members are active, and that all possible connections are open."""
        others = len(self.nodes)
        for node in self.nodes:
            assert len(active(node.client)) == others
        for node in (self.left, self.right):
            assert node.client.stats()["links"] == others - 1
        return len(active(self.legacy)) == others

    def harm(self) -> list[object]:
        """Assert that no node has refused a frame, and return a snapshot of signs of trouble.

        The snapshot has the counts of closed connections and refutations, and the legacy node's
        crash reason and active peers. Tests compare it before and after an action.
        """
        stats = [node.client.stats() for node in self.nodes]
        for each in stats:
            # Allow `peer-record` refusals. The legacy node announces members that have no address,
            # whether or not tags are in use.
            assert each["refused"].keys() <= {"peer-record"}
        ours = [(each["linksClosed"], each["refutations"]) for each in stats]
        return [*ours, self.legacy.died, active(self.legacy)]

    def pass_a_write(self, key: str) -> None:
        """Wait until all nodes have handled everything that `left` and `right` have sent.

        Connections deliver frames in order, so it is enough to wait for a new write from each.
        """
        for node in (self.left, self.right):
            node.client.set(f"{key}/{node.port}", True)
        eventually(lambda: all(len(node.client.data(key)) == 2 for node in self.nodes))
        eventually(lambda: self.legacy.get(f"{key}/{self.left.port}") is True)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def mixed(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Mixed]:
    directory = tmp_path_factory.mktemp("mixed")
    left, right, bridge = (NodeProcess(at, directory / f"node-{at}") for at in free_ports(3))
    for node in (left, right):
        node.settings["GOSSIP_BOOTSTRAP_PEERS"] = bridge.url
    left.settings |= {"GOSSIP_PUBLIC_URL": "none", "GOSSIP_TAGS": "role=signer"}
    right.settings |= {"GOSSIP_PUBLIC_URL": "none"}
    async with (
        running(bridge, left, right),
        Double(Settings("legacy", bootstrap=(bridge.url,))) as legacy,
    ):
        cluster = Mixed(legacy, left, right, bridge)
        await soon(cluster.is_whole)
        yield cluster


def tags(at: NodeProcess, of: NodeProcess) -> Any:
    peers = at.client.get("/gossip/peers").json["peers"]
    return {peer["nodeId"]: peer.get("tags") for peer in peers}[of.client.node_id()]


async def test_largest_tags_are_relayed_intact_without_harming_legacy_node(mixed: Mixed) -> None:
    left, right = mixed.left, mixed.right
    # Use the largest allowed tags, with characters that are JSON-escaped twice in a membership
    # entry.
    value = "é\u2028😀" + '"\\' * 247

    def change_tags() -> None:
        before = mixed.harm()
        assert tags(right, of=left) == {"role": "signer"}
        answer = left.client.request("PUT", "/gossip/tags/note", json.dumps(value).encode())
        assert answer.status == 200, answer
        eventually(lambda: tags(right, of=left) == {"role": "signer", "note": value})
        left.client.request("PUT", "/gossip/tags/note?ttl=0.1", json.dumps(value).encode())
        eventually(lambda: tags(right, of=left) == {"role": "signer"})
        mixed.pass_a_write("after-tags")
        assert mixed.harm() == before

    await asyncio.to_thread(change_tags)


def send(node: NodeProcess, **message: object) -> int:
    return node.client.request("POST", "/gossip/messages", json.dumps(message).encode()).status


@contextmanager
def listening(node: NodeProcess) -> Iterator[Iterator[Any]]:
    """Yield the messages that reach this node from now on."""
    with httpx2.stream(
        "GET", f"{url(node)}/gossip/messages", timeout=20, trust_env=False
    ) as answer:
        lines = (line for line in answer.iter_lines() if line.startswith("data:"))
        next(lines)
        events = (json.loads(line.removeprefix("data:")) for line in lines)
        yield (event for event in events if "topic" in event)


async def test_messages_are_routed_around_legacy_node(mixed: Mixed) -> None:
    left, right = mixed.left, mixed.right

    def send_messages() -> None:
        before, addressee = mixed.harm(), right.client.node_id()
        assert send(left, topic="sign", value=0, to="legacy") == 404
        with listening(right) as heard:
            # Wait for each message before sending the next, so that each uses its own frame.
            for number in range(MESSAGES):
                assert send(left, topic="sign", value=number) == 202
                assert next(heard)["value"] == number
                assert send(left, topic="sign", value="you", to=addressee) == 202
                assert next(heard)["value"] == "you"
        mixed.pass_a_write("after-messages")
        assert mixed.harm() == before

    await asyncio.to_thread(send_messages)


async def test_relayed_query_keeps_its_deadline(mixed: Mixed) -> None:
    def deadline() -> float:
        with (
            listening(mixed.right) as heard,
            Client(url(mixed.left)) as client,
            client.ask("sign", None, wait=100),
        ):
            return next(heard)["deadline"] / 1000

    assert await asyncio.to_thread(deadline) == pytest.approx(time.time() + 100, abs=20)
