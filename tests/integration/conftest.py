"""Fixtures that start real nodes."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.ports import free_port
from tests.support.process import Launch, NodeProcess
from tests.support.scaled import Mixed
from tests.support.stage import Stage

# Frequent rounds repair a missed push while a test waits for it. Time-outs keep their defaults:
# a test that sees a failure within seconds sees it by broken connections.
SETTINGS = {"GOSSIP_INTERVAL": "500"}


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One cluster for the tests of a module. Its last node runs under Daphne."""
    cluster = Cluster(tmp_path_factory.mktemp("shared"), 3, settings=SETTINGS)
    cluster.nodes[-1].launch = Launch.DAPHNE
    with cluster:
        yield cluster


@pytest.fixture
def cluster(shared: Cluster) -> Cluster:
    """The shared cluster; nodes that an earlier test stopped run again.

    The data of earlier tests stays, so each test uses keys of its own.
    """
    shared.revive()
    return shared


@pytest.fixture(scope="module")
def shared_mixed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mixed]:
    # A short lease makes the tests of take-overs short.
    settings = SETTINGS | {"GOSSIP_LEASE_TERM": "1000", "GOSSIP_DRAIN_TIME": "1000"}
    mixed = Mixed(tmp_path_factory.mktemp("mixed"), settings)
    yield mixed
    mixed.kill()


@pytest.fixture
def mixed(shared_mixed: Mixed) -> Mixed:
    """A scaled node and two embedded ones; processes that an earlier test stopped run again.

    The data of earlier tests stays, so each test uses keys of its own.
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
    """The variables for a new database of each kind."""
    if request.param == "sqlite":
        return {}
    server = request.getfixturevalue("postgres_server")
    return {"DATABASE_URL": server.url(server.new_database())}


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[Stage]:
    with ExitStack() as stack:
        yield Stage(tmp_path, stack)
