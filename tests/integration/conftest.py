"""Fixtures that start real nodes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.node_settings import SETTINGS
from tests.support.docs.manual_shell import CheckoutShell
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.multi_process_node import Mixed
from tests.support.nodes.node_process import Launch, NodeProcess


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One cluster for the tests of a module. Its last node runs under Daphne."""
    cluster = Cluster(tmp_path_factory.mktemp("shared"), 3, settings=SETTINGS)
    cluster.nodes[-1].launch = Launch.DAPHNE
    with cluster:
        yield cluster


@pytest.fixture
def cluster(shared: Cluster) -> Cluster:
    """Return the module's shared cluster, after restarting any node that an earlier test stopped.

    Data from earlier tests remains, so each test must use its own keys.
    """
    shared.revive()
    return shared


@pytest.fixture(scope="module")
def shared_mixed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mixed]:
    # Drain for long enough that a load balancer notices, even if the machine pauses.
    settings = SETTINGS | {"GOSSIP_DRAIN_TIME": "4000"}
    mixed = Mixed(tmp_path_factory.mktemp("mixed"), settings)
    yield mixed
    mixed.kill()


@pytest.fixture
def mixed(shared_mixed: Mixed) -> Mixed:
    """Return a shared cluster of one multi-process node and two single-process nodes.

    Processes that an earlier test stopped are restarted. Data from earlier tests remains, so each
    test must use its own keys.
    """
    shared_mixed.revive()
    return shared_mixed


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    """A node for one test; the test starts it."""
    node = NodeProcess(free_port(), tmp_path / "node", settings=SETTINGS)
    yield node
    node.kill()


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.full)])
def database(request):
    """Return the environment variables that select a new SQLite or PostgreSQL database."""
    if request.param == "sqlite":
        return {}
    server = request.getfixturevalue("postgres_server")
    return {"DATABASE_URL": server.url(server.new_database())}


@pytest.fixture
def manual_shell(tmp_path: Path) -> Iterator[CheckoutShell]:
    """A shell that runs the commands of the manual in the checkout."""
    with CheckoutShell(tmp_path) as shell:
        yield shell
