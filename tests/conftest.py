"""Settings, hooks and fixtures that apply to the whole test suite."""

import gc
import os
import resource
import secrets
import signal
import sys
from collections.abc import AsyncIterator, Generator, Iterator
from math import inf
from pathlib import Path

import pytest
import structlog
from hypothesis import HealthCheck, settings
from pytest_django import DjangoDbBlocker
from redis.asyncio import Redis

from gossip.host.lookup import Lookup
from gossip.host.redis.client import open_redis
from gossip.runtime import registry, timers
from tests.support import system
from tests.support.child_process import ROOT
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.postgres import Postgres, postgres
from tests.support.servers.redis_server import PROGRAM, Valkey, valkey

# `make test-rest` selects the opposite of this expression.
QUICK_SUITE = "quick and not slow and not full"
QUICK_BY_DEFAULT = [ROOT / "tests" / name for name in ("gossip", "gossipnode", "repository")]

# Make Hypothesis generate the same examples on every run, so that failures can be reproduced.
# Disable its time limits, because they measure the machine's load more than the code.
settings.register_profile(
    "suite", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("suite")

# Start nodes from a copy of a migrated database, which is faster. Tests of migrations and of a
# node's first start set `migrates` back to True.
NodeProcess.migrates = False
# Fork nodes from a process with preloaded modules, which is faster.
# tests/integration/commands/test_ways_to_start_node.py covers starting them the way users do.
NodeProcess.warm = True

# Disable the warning about a blocked event loop. A busy machine can trigger it at any time, and
# many tests compare the whole log of a node that runs in this process.
timers.LATE_WARNING_AFTER = inf

# Collect garbage less often. The suite creates many objects that are never freed.
gc.set_threshold(50_000)

# Always cache bytecode. Otherwise, every process that the tests start would recompile all modules.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

# Stop gunicorn from creating a control socket in the home directory.
os.environ["GUNICORN_CMD_ARGS"] = "--no-control-socket"

# Raise the limit on open files. With the common default of 1,024, a node would accept fewer
# watchers than some tests open.
_, _MOST_FILES = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (min(_MOST_FILES, 65_536), _MOST_FILES))

# Restore the default signal handlers. Under nohup or as a script's background job, these signals
# are ignored, and the processes that tests start would inherit that.
signal.signal(signal.SIGHUP, signal.SIG_DFL)
signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_configure(config: pytest.Config) -> None:
    """Select the quick suite, unless tests are chosen by path, by marker or with `testpaths`."""
    unnamed = config.args_source is config.ArgsSource.TESTPATHS
    if unnamed and not config.option.markexpr and config.getini("testpaths") != ["tests"]:
        config.option.markexpr = QUICK_SUITE


@pytest.hookimpl(wrapper=True)
def pytest_sessionstart(session: pytest.Session) -> Generator[None]:
    """Say what the quick suite leaves out, before pytest prints anything else."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if reporter is not None and session.config.option.markexpr == QUICK_SUITE:
        reporter.write_line(
            "The quick suite leaves out slow tests, most tests of real nodes, and tests that need"
            " more than Python. Run those with `make test-rest`."
        )
    return (yield)


def pytest_report_header() -> str:
    """Show which Redis server the tests use, because that depends on what is installed."""
    return f"redis server: {PROGRAM}"


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Add the `quick` marker by directory before `-m` applies, and run the soak test first."""
    files = {item.path for item in items}
    quick = {file for file in files if any(map(file.is_relative_to, QUICK_BY_DEFAULT))}
    for item in items:
        if item.path in quick:
            item.add_marker("quick")
    # The soak test is so slow that it would otherwise still be running when all others are done.
    items.sort(key=lambda item: item.path.name != "test_soak.py")


def pytest_collection_finish() -> None:
    """Make garbage collection cheaper by freezing the collected tests, which are never freed."""
    gc.collect()
    gc.freeze()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Allow only tests with the `full` marker to require system programs or root access."""
    system.allowed = item.get_closest_marker("full") is not None


class _NoNodeInMemory(Lookup):
    def reader(self) -> None:
        return None

    writer = reader


@pytest.fixture(autouse=True)
def _no_node_in_memory() -> None:
    """Disable the in-memory node that the testing plugin provides automatically.

    That node is meant for users' tests, which tests/gossip/testing/test_node_runners.py covers. Our
    own tests need to see what happens when no node is running.
    """
    registry.set_fallback(_NoNodeInMemory())


@pytest.fixture(autouse=True, scope="session")
def _state_directories(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Keep the data of nodes that start outside a project out of the real home directory."""
    parent = tmp_path_factory.mktemp("state")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(parent))
        yield parent


@pytest.fixture(autouse=True)
def _own_state_directory(_state_directories: Path) -> Iterator[None]:
    """Give each test its own state directory, so that it can't find an earlier test's data."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(_state_directories / secrets.token_hex(4)))
        yield


@pytest.fixture(autouse=True, scope="module")
def _unconfigured_structlog() -> None:
    """Undo the side effect of `capture_logs()` in earlier test modules.

    It leaves structlog configured, so the node would print its log to standard output from then on.
    """
    structlog.reset_defaults()


@pytest.fixture(scope="session")
def redis_server() -> Iterator[Valkey]:
    """A Redis server for this test process. A test that stops it must start it again."""
    with valkey() as running:
        yield running


@pytest.fixture
def server(redis_server: Valkey) -> Valkey:
    """The shared Redis server, emptied so that a node can't find an earlier test's worker."""
    redis_server.flush()
    return redis_server


@pytest.fixture
async def redis(server: Valkey) -> AsyncIterator[Redis]:
    """An async client for the `server` fixture."""
    async with open_redis(server.url) as client:
        yield client


@pytest.fixture(scope="session")
def postgres_server() -> Iterator[Postgres]:
    """A PostgreSQL server for this test process. A test that stops it must start it again."""
    with postgres() as server:
        yield server


@pytest.fixture(scope="session")
def postgres_url(postgres_server: Postgres, django_db_blocker: DjangoDbBlocker) -> str:
    """The URL of a migrated PostgreSQL database, shared by all tests in this process."""
    from django.core.management import call_command

    # Import this here, because it imports models and so needs Django to be set up.
    from tests.gossip.stores.databases import database_on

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
    """Fail the run in CI if any test was skipped, because nobody would notice the skip."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if os.environ.get("CI") != "true" or reporter is None:
        return
    skipped = reporter.stats.get("skipped", [])
    if skipped and session.exitstatus == pytest.ExitCode.OK:
        reporter.write_line(f"CI: {len(skipped)} skipped, which counts as failed", red=True)
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
