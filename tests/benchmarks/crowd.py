"""What thousands of members cost one node."""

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
from tests.support.client import Client, Peer, dialed
from tests.support.frames import WALL, exchange, record, row, rows
from tests.support.members import death, deliver_rows, listening
from tests.support.process import NodeProcess
from tests.support.waiting import eventually

FEW, WATCHED, MANY = 100, 2_000, 10_000
SERVICES = 50
CHANGES = 9
IDLE_SECONDS = 10
"""The period of the slowest regular work of a node: the snapshot for its other processes."""
LOST = 6_000
TICKS = 20
PAGE = 100
"""Rows in one frame."""


def crowd() -> Values:
    """Let one real node list more and more members; then measure the core alone."""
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
    """The only peer of the node. It responds to probes."""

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
    """The row of a member that offers one service. It has no address, so nobody dials it."""
    tags = {f"service{number % SERVICES}": f"host{number}.example:{8000 + revision}"}
    return row(record(f"m{number}", gossip_endpoint=None, tags=tags, incarnation=WALL + revision))


def _send(peer: Peer, *members: Entry) -> None:
    peer.send_raw(msgspec.json.encode(rows(*members)).decode())


def _list(node: NodeProcess, peer: Peer, numbers: range) -> None:
    """Add these members, a page at a time, so that no probe waits behind them."""
    for start in numbers[::PAGE]:
        _send(peer, *map(_member, range(start, start + PAGE)))
        # It checks one page while we sign the next.
        _wait_until_listed(node, start)
    _wait_until_listed(node, numbers.stop)


def _wait_until_listed(node: NodeProcess, count: int) -> None:
    eventually(lambda: node.client.stats()["totalPeers"] > count, within=PATIENCE, pause=0.01)


def _idle(node: NodeProcess) -> float:
    """CPU time in a second, once the node has made its snapshot of the new members."""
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
        # The client asks again, and the node reads once more before it waits.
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
            "CPU time to process a change to one member's [tags](clients/discovery.md), with"
            f" {WATCHED:,} members",
            Unit.MILLISECONDS,
            f"Clients of the [Consul API](clients/consul.md) keep requests open to wait for"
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
