"""Rules of the whole suite."""

import gc
import os
import resource
import signal
import sys
from collections.abc import AsyncIterator, Generator, Iterator
from functools import cache
from math import inf
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from pytest_django import DjangoDbBlocker
from redis.asyncio import Redis

from gossip.host.redis.client import open_redis
from gossip.lookup import Lookup
from gossip.runtime import registry, timers
from tests.support import system
from tests.support.marks import quick_subjects
from tests.support.postgres import Postgres, postgres
from tests.support.process import NodeProcess
from tests.support.valkey import PROGRAM, Valkey, valkey

# Every run has the same examples, so a failure can be repeated. How long an example takes says more
# of the machine than of the code.
settings.register_profile(
    "suite", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("suite")

# The tests of migrations and of first starts let their nodes migrate.
NodeProcess.migrates = False
# tests/integration/test_launches.py starts them as users do.
NodeProcess.warm = True

# A busy machine holds up any loop, and many tests compare the whole log of a node in this process.
timers.HELD_UP = inf

# Otherwise each of the processes of the suite would compile all modules again.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

# Otherwise gunicorn opens a socket in the home directory.
os.environ["GUNICORN_CMD_ARGS"] = "--no-control-socket"

# Many shells allow 1,024 open files, and a node then takes fewer watchers than tests open.
_, _MOST_FILES = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (min(_MOST_FILES, 65_536), _MOST_FILES))

# nohup and background jobs of scripts ignore these signals, and child processes inherit that.
signal.signal(signal.SIGHUP, signal.SIG_DFL)
signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_configure(config: pytest.Config) -> None:
    """Let a plain `pytest` run what `make test` runs. A named file or directory runs whole."""
    unnamed = config.args_source is config.ArgsSource.TESTPATHS
    if unnamed and config.getini("testpaths") != ["tests"]:
        config.option.markexpr = config.option.markexpr or "not full"


def pytest_report_header() -> str:
    """Show which Redis server the tests use, because that depends on what is installed."""
    return f"redis server: {PROGRAM}"


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark the tests of `make test`, so that `make test-rest` runs all others."""
    if _is_quick(item.path) and item.get_closest_marker("full") is None:
        item.add_marker("quick")


@cache
def _is_quick(file: Path) -> bool:
    return any(map(file.is_relative_to, quick_subjects()))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run the longest test first: otherwise one worker still runs it when the others are done."""
    items.sort(key=lambda item: item.path.name != "test_soak.py")


def pytest_collection_finish() -> None:
    """Spare the garbage collector the thousands of tests, which stay in memory anyway."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(50_000)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Only a test with the mark `full` may need more than Python."""
    system.allowed = item.get_closest_marker("full") is not None


class _NoNodeInMemory(Lookup):
    def reader(self) -> None:
        return None

    writer = reader


@pytest.fixture(autouse=True)
def _no_node_in_memory() -> None:
    """The tests of a site get a node without asking. Ours want to see that it is missing.

    tests/testing/test_runners.py runs those of a site.
    """
    registry.set_fallback(_NoNodeInMemory())


@pytest.fixture(scope="session")
def redis_server() -> Iterator[Valkey]:
    """A Redis of this process's own. A test that stops it must start it again."""
    with valkey() as running:
        yield running


@pytest.fixture
def server(redis_server: Valkey) -> Valkey:
    """That Redis, emptied: a node would take the address that another test left for its worker."""
    redis_server.flush()
    return redis_server


@pytest.fixture
async def redis(server: Valkey) -> AsyncIterator[Redis]:
    """A client of that Redis."""
    async with open_redis(server.url) as client:
        yield client


@pytest.fixture(scope="session")
def postgres_server() -> Iterator[Postgres]:
    """A server of this process's own. A test that stops it must start it again."""
    with postgres() as server:
        yield server


@pytest.fixture(scope="session")
def postgres_url(postgres_server: Postgres, django_db_blocker: DjangoDbBlocker) -> str:
    """A database with its tables, which one test after the other uses."""
    from django.core.management import call_command

    # This imports models, for which Django must be set up.
    from tests.stores.databases import database_on

    url = postgres_server.url(postgres_server.new_database())
    with django_db_blocker.unblock(), database_on(url) as alias:
        call_command("migrate", database=alias, verbosity=0)
    return url


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Show the output of the nodes that run when a test fails."""
    report = yield
    if report.failed:
        for pid, node in NodeProcess.running.items():
            report.sections.append((f"node {pid} on port {node.port}", node.tail()))
    return report


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    """In CI a skipped test is a failure: nobody reads that a requirement was not tested."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if os.environ.get("CI") != "true" or reporter is None:
        return
    skipped = reporter.stats.get("skipped", [])
    if skipped and session.exitstatus == pytest.ExitCode.OK:
        reporter.write_line(f"CI: {len(skipped)} skipped, which counts as failed", red=True)
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
