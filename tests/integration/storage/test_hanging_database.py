"""When its database hangs, a node reports the problem, keeps gossiping and later recovers."""

import threading
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from time import monotonic

import pytest

from tests.integration.node_settings import SETTINGS
from tests.support.clients.admin_browser import Browser
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.servers.hanging_postgres import hanging
from tests.support.servers.postgres import Postgres
from tests.support.servers.postgres_databases import migrate
from tests.support.waiting import PROMPTLY, eventually

pytestmark = pytest.mark.full

EXIT_TIMEOUT = 8.0
"""The five seconds in which a node must exit, plus a margin for a busy machine."""


@pytest.fixture
def settings(postgres_server: Postgres) -> dict[str, str]:
    """Settings of a node whose database is on a server."""
    url = postgres_server.url(postgres_server.new_database(), "?sslmode=disable")
    migrate(url)
    return SETTINGS | {"DATABASE_URL": url}


@pytest.fixture
def node(
    request: pytest.FixtureRequest, tmp_path: Path, settings: dict[str, str]
) -> Iterator[NodeProcess]:
    """A node on PostgreSQL. It runs under `rungossip`, unless the test passes another `Launch`."""
    launch = getattr(request, "param", Launch.RUNGOSSIP)
    with NodeProcess(free_port(), tmp_path / "node", launch=launch, settings=settings) as node:
        yield node


@pytest.fixture
def peer(tmp_path: Path, node: NodeProcess) -> Iterator[NodeProcess]:
    """Another node of the cluster, with its own disk."""
    settings = SETTINGS | {"GOSSIP_BOOTSTRAP_PEERS": node.url}
    with NodeProcess(free_port(), tmp_path / "peer", settings=settings) as peer:
        eventually(lambda: "active" in node.client.statuses().values())
        yield peer


def test_node_reports_hanging_database_and_keeps_gossiping(
    node: NodeProcess, peer: NodeProcess, postgres_server: Postgres
) -> None:
    with hanging(postgres_server):
        # Write only on the peer. The node must notice the hang without any client write of its own.
        peer.client.set("from-peer", 1)
        eventually(lambda: node.client.read("from-peer").status == 200)
        eventually(lambda: not node.client.is_ready(), within=PROMPTLY)
        (reason,) = node.client.health()["reasons"]
        assert reason.startswith("journal: the database has not responded since 20")
        asked = monotonic()
        refused = node.client.post("refused", 2)
        assert monotonic() - asked < 5, "sooner than a write without an answer"
        assert refused.status == 503
        assert refused.json["message"].startswith("The write was refused (journal): ")
    eventually(node.client.is_ready)
    assert node.client.health()["status"] == "healthy"
    node.client.set("after", 3)
    peer.stop()
    node.kill()
    node.bring_up()
    assert node.client.data() == {"from-peer": 1, "after": 3}


def ignoring_all(ask: Callable[[], object]) -> None:
    """Send a request and ignore any error, since the node may end meanwhile."""
    with suppress(Exception):
        ask()


@pytest.mark.parametrize("node", [Launch.RUNGOSSIP, Launch.DAPHNE], indirect=True)
def test_node_stops_promptly_while_database_hangs(
    node: NodeProcess, postgres_server: Postgres
) -> None:
    def log_in() -> None:
        with closing(Browser(node)) as browser:
            browser.log_in()

    with hanging(postgres_server):
        # A login queries the database from another thread.
        for ask in (lambda: node.client.post("under-way", 1), log_in):
            threading.Thread(target=ignoring_all, args=(ask,), daemon=True).start()
        eventually(lambda: "gossip_writes_waiting 1" in node.client.get("/metrics").body.decode())
        node.stop(within=EXIT_TIMEOUT)


def test_web_process_reports_hanging_database_and_worker_stops_promptly(
    settings: dict[str, str], postgres_server: Postgres
) -> None:
    # Don't use `tmp_path`, which can exceed the 107-byte limit on the path of a Unix socket.
    with (
        TemporaryDirectory(prefix="hanging-") as directory,
        ScaledNode(Path(directory) / "node", web=1, workers=1, settings=settings) as scaled,
    ):
        (client,), worker = scaled.clients, scaled.active
        client.set("before", 1)
        with hanging(postgres_server):
            assert client.post("under-way", 1).status == 503
            eventually(lambda: not client.is_ready())
            (reason,) = client.get("/readyz").json["reasons"]
            assert reason.startswith("journal: the database has not responded since 20")
            assert client.health()["reasons"] == [reason]
        eventually(client.is_ready)
        assert client.read("under-way").json["data"] == 1
        with hanging(postgres_server):
            worker.stop(within=EXIT_TIMEOUT)
            # The restarted worker acquires the lease and then hangs on its first database query. It
            # must still stop in time.
            worker.start()
            eventually(lambda: "event=lease_taken" in worker.tail().rpartition("event=node")[2])
            worker.stop(within=EXIT_TIMEOUT)
