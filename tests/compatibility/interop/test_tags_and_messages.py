"""Tests for tags and messages in a cluster where two nodes support neither.

One of those nodes runs an earlier release, and the other is a legacy node.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

import httpx
import pytest
import pytest_asyncio

from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.double.settings import Settings
from tests.compatibility.interop.mixed import active, running, soon
from tests.support.network.ports import free_ports
from tests.support.nodes.earlier_releases import checkout, run_from
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = [pytest.mark.full, pytest.mark.asyncio(loop_scope="module")]

FAULTS = 20
"""The number of invalid frames after which the earlier release closes a connection."""


class Mixed(NamedTuple):
    """The test cluster. `left` and `right` advertise no URL, so they can't connect directly."""

    old: NodeProcess
    legacy: Double
    left: NodeProcess
    right: NodeProcess
    bridge: NodeProcess
    """A current node that all the others can connect to. The fixture doesn't start it."""

    @property
    def nodes(self) -> list[NodeProcess]:
        return [node for node in (self.old, self.left, self.right, self.bridge) if node.is_running]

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
    old, left, right, bridge = (NodeProcess(at, directory / f"node-{at}") for at in free_ports(4))
    # Create the database file, because the system checks of Django 6.1 open it before the earlier
    # release has created it.
    old.data_dir.mkdir(mode=0o700)
    (old.data_dir / "gossip.sqlite3").touch()
    run_from(old, checkout(directory / "code", "0.1.0-format-2"))
    for node in (left, right, bridge):
        node.settings["GOSSIP_BOOTSTRAP_PEERS"] = old.url
    left.settings |= {"GOSSIP_PUBLIC_URL": "none", "GOSSIP_TAGS": "role=signer"}
    right.settings |= {"GOSSIP_PUBLIC_URL": "none"}
    async with (
        running(old, left, right),
        Double(Settings("legacy", bootstrap=(old.url,))) as legacy,
    ):
        # Give the legacy node a key, because the earlier release counts a legacy node's empty state
        # as an invalid entry.
        legacy.set("first", 1)
        cluster = Mixed(old, legacy, left, right, bridge)
        await soon(cluster.is_whole)
        yield cluster


def tags(at: NodeProcess, of: NodeProcess) -> Any:
    peers = at.client.get("/gossip/peers").json["peers"]
    return {peer["nodeId"]: peer.get("tags") for peer in peers}[of.client.node_id()]


async def test_tags_are_relayed_intact_by_earlier_release(mixed: Mixed) -> None:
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
        assert tags(mixed.old, of=left) is None

    await asyncio.to_thread(change_tags)


def send(node: NodeProcess, **message: object) -> int:
    return node.client.request("POST", "/gossip/messages", json.dumps(message).encode()).status


@contextmanager
def listening(node: NodeProcess) -> Iterator[Iterator[Any]]:
    """Yield the values of the messages that reach this node from now on."""
    url = f"http://127.0.0.1:{node.port}/gossip/messages"
    with httpx.stream("GET", url, timeout=20, trust_env=False) as answer:
        lines = (line for line in answer.iter_lines() if line.startswith("data:"))
        next(lines)
        events = (json.loads(line.removeprefix("data:")) for line in lines)
        yield (event["value"] for event in events if "topic" in event)


async def test_messages_are_routed_around_nodes_without_message_support(mixed: Mixed) -> None:
    left, right = mixed.left, mixed.right

    def send_messages() -> None:
        before, addressee = mixed.harm(), right.client.node_id()
        for deaf in (mixed.old.client.node_id(), "legacy"):
            assert send(left, topic="sign", value=0, to=deaf) == 404
        with listening(right) as heard:
            # Wait for each message before sending the next, so that each uses its own frame.
            for number in range(FAULTS + 1):
                assert send(left, topic="sign", value=number) == 202
                assert next(heard) == number
                assert send(left, topic="sign", value="you", to=addressee) == 202
                assert next(heard) == "you"
        mixed.pass_a_write("after-messages")
        assert mixed.harm() == before

    async with running(mixed.bridge):
        await soon(mixed.is_whole)
        await asyncio.to_thread(send_messages)
