"""Measures the CPU time that one node needs to track thousands of members."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from http.client import HTTPException
from statistics import median

import msgspec
from websockets.exceptions import ConnectionClosed

from gossip.core.replica.entries import Entry
from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.nodes import PATIENCE, cpu, settle, single
from tests.support.clients.node_client import Client, Peer, dialed
from tests.support.core.frames import WALL, exchange, record, row, rows
from tests.support.core.member_table import death, deliver_rows, listening
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

FEW, WATCHED, MANY = 100, 2_000, 10_000
SERVICES = 50
CHANGES = 9
IDLE_SECONDS = 10
"""Seconds over which idle CPU time is measured.

This is the interval of a node's least frequent periodic task, which writes the snapshot that its
other processes read.
"""
LOST = 6_000
TICKS = 20
PAGE = 100
"""The number of membership entries in one frame."""


def crowd() -> Values:
    """Measure a real node as its member list grows, and then the protocol core by itself."""
    with single() as node, _only_peer(node) as peer:
        _list(node, peer, range(FEW))
        few = _idle(node)
        _list(node, peer, range(FEW, WATCHED))
        change = _tag_change(node, peer)
        _list(node, peer, range(WATCHED, MANY))
        many = _idle(node)
    return {"change": change, "few": few, "many": many, "tick": _tick()}


@contextmanager
def _only_peer(node: NodeProcess) -> Iterator[Peer]:
    """Connect a fake peer to the node. The fake responds to probes from a background thread."""

    def respond() -> None:
        with suppress(ConnectionClosed):
            while True:
                data = peer.receive()["data"]
                if isinstance(data, dict) and data.get("x") == "ping":
                    peer.send_raw(msgspec.json.encode(exchange("", "ack")).decode())

    with dialed(node.port) as peer:
        peer.join()
        threading.Thread(target=respond, daemon=True).start()
        yield peer


def _member(number: int, revision: int = 0) -> Entry:
    """Return the membership entry of a fake member that offers one service.

    The member has no address, so the node doesn't try to connect to it.
    """
    tags = {f"service{number % SERVICES}": f"host{number}.example:{8000 + revision}"}
    return row(record(f"m{number}", gossip_endpoint=None, tags=tags, incarnation=WALL + revision))


def _send(peer: Peer, *members: Entry) -> None:
    peer.send_raw(msgspec.json.encode(rows(*members)).decode())


def _list(node: NodeProcess, peer: Peer, numbers: range) -> None:
    """Send these members to the node in small batches, so that they don't delay the probes."""
    for start in numbers[::PAGE]:
        _send(peer, *map(_member, range(start, start + PAGE)))
        # Wait only for the previous batch, so that the node verifies this batch while we sign the
        # next one.
        _wait_until_listed(node, start)
    _wait_until_listed(node, numbers.stop)


def _wait_until_listed(node: NodeProcess, count: int) -> None:
    eventually(lambda: node.client.stats()["totalPeers"] > count, within=PATIENCE, pause=0.01)


def _idle(node: NodeProcess) -> float:
    """Return the CPU time per idle second, after the node has saved a snapshot of its members."""
    time.sleep(IDLE_SECONDS + 1 if node.client.stats()["totalPeers"] > WATCHED else 1)
    return _spent(node, lambda: time.sleep(IDLE_SECONDS)) / IDLE_SECONDS


def _spent(node: NodeProcess, work: Callable[[], object]) -> float:
    before = cpu(node)
    work()
    return cpu(node) - before


def _tag_change(node: NodeProcess, peer: Peer) -> float:
    responses: list[int] = []
    ended = threading.Event()

    def follow(service: int) -> None:
        client, index = Client(node.port, timeout=PATIENCE), "0"
        with suppress(OSError, HTTPException):
            while not ended.is_set():
                answer = client.get(f"/v1/health/service/service{service}?index={index}")
                index = answer.headers["X-Consul-Index"]
                responses.append(service)

    def change(revision: int) -> None:
        _send(peer, _member(0, revision))
        eventually(lambda: len(responses) >= SERVICES + revision, within=PATIENCE)
        # Include the work for the client's next request. The node reads the service's members once
        # more before it blocks that request.
        time.sleep(0.15)

    for service in range(SERVICES):
        threading.Thread(target=follow, args=(service,), daemon=True).start()
    eventually(lambda: len(responses) == SERVICES, within=PATIENCE)
    settle(node)
    costs = [_spent(node, partial(change, revision)) for revision in range(1, CHANGES + 1)]
    ended.set()
    return median(costs)


def _tick() -> float:
    subject = listening()
    for start in range(0, LOST, PAGE):
        deliver_rows(subject, *(death(f"m{number}") for number in range(start, start + PAGE)))
    costs = []
    for _ in range(TICKS):
        before = time.thread_time()
        subject.wait(1)
        costs.append(time.thread_time() - before)
    return median(costs)


CASE = Case(
    "A node that tracks thousands of members",
    "Every node keeps a list of the cluster's nodes, which are called members. This benchmark"
    " measures the CPU time that a long list costs. One real node receives a list of fake"
    " members from its only peer, and doesn't connect to any of them.",
    crowd,
    {
        "change": Figure(
            f"CPU time to process a change to one member's tags, with {WATCHED:,} members",
            Unit.MILLISECONDS,
            f"Clients of the Consul API keep requests open to wait for"
            f" changes to {SERVICES} services. The change affects one service. Median of"
            f" {CHANGES} changes.",
        ),
        "few": Figure(
            f"CPU time per idle second, with {FEW} members",
            Unit.MILLISECONDS,
            f"Mean over {IDLE_SECONDS} s.",
        ),
        "many": Figure(
            f"CPU time per idle second, with {MANY:,} members",
            Unit.MILLISECONDS,
            f"Mean over {IDLE_SECONDS} s.",
        ),
        "tick": Figure(
            f"CPU time per second for periodic tasks, with {LOST:,} lost members",
            Unit.MILLISECONDS,
            f"Only the protocol code runs, without a server or sockets. Median of {TICKS}"
            " simulated seconds.",
        ),
    },
)
