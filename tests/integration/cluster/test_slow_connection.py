"""One of three members has a slow connection, and another broadcasts faster than it can carry."""

import os
from concurrent.futures import ThreadPoolExecutor
from itertools import count, takewhile
from pathlib import Path

import pytest

from gossipnode.client import Client, Gap
from tests.support.network.network_fault_proxy import Network, Trouble
from tests.support.network.ports import free_ports
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.full


def numbers(messages, last: int) -> list[int | None]:
    """Return the message numbers received before `last`, with None in place of each `Gap`."""
    heard = (None if isinstance(each, Gap) else each.value[0] for each in messages)
    return list(takewhile(lambda number: number != last, heard))


def test_slow_member_is_told_of_dropped_messages_while_fast_member_receives_all(
    tmp_path: Path,
) -> None:
    *ports, proxy = free_ports(4)
    thin = f"ws://127.0.0.1:{proxy}/ws"
    settings = {"GOSSIP_BOOTSTRAP_PEERS": thin}, {"GOSSIP_PUBLIC_URL": thin}
    nodes = [
        NodeProcess(port, tmp_path / name, settings={"NODE_ID": name, **settings[name == "c"]})
        for name, port in zip("cab", ports, strict=True)
    ]
    with (
        Network([(proxy, ports[0])]) as network,
        ThreadPoolExecutor() as pool,
        Cluster.of(nodes),
        Client(url(nodes[0])) as c,
        Client(url(nodes[1])) as a,
        Client(url(nodes[2])) as b,
        b.listen("news") as at_b,
        c.listen("news") as at_c,
    ):
        fast, slow = pool.submit(numbers, at_b, -1), pool.submit(numbers, at_c, -1)
        thin_line = network.disturb_node(Trouble.DELAY, 0, 0.1)
        for last in count():
            a.send("news", [last, os.urandom(50_000).hex()])
            # Keep sending until a message is dropped. How many messages that takes depends on the
            # machine's speed and its socket buffers.
            if nodes[1].client.stats()["refused"].get("post-blocked"):
                break
            assert last < 1_000, "the thin line takes all"
        eventually(lambda: f"faster than 127.0.0.1:{proxy} can" in " ".join(a.health().reasons))
        thin_line.end()
        eventually(lambda: a.send("news", [-1]) or slow.done())
        assert fast.result(DEADLINE) == list(range(last + 1))
        heard = slow.result()
    # Wherever messages are missing, the slow member's listener must have received a `Gap`.
    assert None in heard
    for before, number in zip([-1, *heard], [*heard, last + 1], strict=True):
        assert None in (before, number) or number == before + 1
