"""Tests watches on a real node, including broken connections and restarts."""

from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import pytest

from gossipnode.client import Change, Client, Refused
from tests.support.clients.both_clients import Connect, Waited
from tests.support.network.network_fault_proxy import Network, Trouble
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.waiting import DEADLINE

pytestmark = [pytest.mark.quick, pytest.mark.slow]


@pytest.fixture
def own(tmp_path: Path) -> Iterator[NodeProcess]:
    """A node for one test."""
    with NodeProcess(free_port(), tmp_path / "node") as node:
        yield node


def brief(change: Change) -> tuple[str, object]:
    return change.key, None if change.deleted else change.value


def test_watch_reports_writes_deletes_and_expiries_in_order(
    connect: Connect, node: NodeProcess
) -> None:
    client = connect(url(node))
    client.set("live/a", 1)
    changes = client.watch("live/", current=True)
    assert brief(next(changes)) == ("live/a", 1)
    for value in (2, [3]):
        written = client.set("live/b", value)
        assert next(changes) == Change("live/b", value, written.version)
    client.set("elsewhere", 1)
    version = client.delete("live/a")
    assert next(changes) == Change("live/a", version=version, deleted=True)
    client.set("live/b", 4, ttl=3)
    assert brief(next(changes)) == ("live/b", 4)
    assert brief(next(changes)) == ("live/b", None)


def test_watch_reports_writes_made_while_disconnected(connect: Connect, node: NodeProcess) -> None:
    port = free_port()
    prefix = f"cut/{port}/"
    direct = connect(url(node))
    direct.set(f"{prefix}a", 0)
    with Network([(port, node.port)]) as network:
        changes = connect(f"http://localhost:{port}").watch(prefix, current=True)
        assert brief(next(changes)) == (f"{prefix}a", 0)
        for number in range(3):
            broken = network.disturb_node(Trouble.CUT, 0, 0.0)
            direct.set(f"{prefix}b", number)
            direct.set(f"{prefix}c", number)
            broken.end()
            assert [brief(change) for change in islice(changes, 2)] == [
                (f"{prefix}b", number),
                (f"{prefix}c", number),
            ]


@pytest.mark.parametrize("connect", [Waited], ids=["AsyncClient"], indirect=True)
def test_watch_reports_writes_made_after_node_restart(connect: Connect, own: NodeProcess) -> None:
    """A restarted node has no earlier events, so the client reads all keys and compares them."""
    writer = Client(url(own))
    for key in ("r/same", "r/gone", "r/new"):
        writer.set(key, 1)
    changes = connect(url(own)).watch("r/", current=True)
    assert [brief(change)[0] for change in islice(changes, 3)] == ["r/gone", "r/new", "r/same"]
    own.stop()
    own.bring_up()
    writer.delete("r/gone")
    writer.set("r/new", 2)
    found = {brief(change) for change in islice(changes, 2)}
    assert found == {("r/gone", None), ("r/new", 2)}
    writer.set("r/same", 2)
    # The two earlier changes may be reported again, but no other change may come before this one.
    assert next(change for change in map(brief, changes) if change not in found) == ("r/same", 2)
    writer.close()


@pytest.fixture(scope="module")
def closed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """A node that requires a token."""
    settings = {"GOSSIP_API_TOKENS": "secret", "GOSSIP_READ_ACCESS": "token"}
    with NodeProcess(
        free_port(), tmp_path_factory.mktemp("closed") / "node", settings=settings
    ) as node:
        yield node


def test_protected_node_accepts_client_with_token_and_refuses_client_without_token(
    connect: Connect, closed: NodeProcess
) -> None:
    client = connect(url(closed), "secret")
    written = client.set("a", 1)
    assert client.wait("a", within=DEADLINE) == written
    stranger = connect(url(closed))
    for ask in (lambda: stranger.get("a"), lambda: stranger.set("a", 1), stranger.health):
        with pytest.raises(Refused, match="GOSSIP_API_TOKENS"):
            ask()
    with pytest.raises(Refused):
        next(stranger.watch())
