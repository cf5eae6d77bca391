"""Tests site processes that fork or exit while they are using the node's SQLite file."""

import json
import sys
from contextlib import contextmanager
from subprocess import PIPE

import pytest

from tests.support.child_process import running_process
from tests.support.marks import mostly_full
from tests.support.network.closed_port import CLOSED
from tests.support.sites.temporary_projects import Project

WRITE = "services.set('k', {!r}).data"
PRELUDE = """
import atexit, gc, json, os, sys, threading, django
django.setup()
from django.db import connections, transaction
from gossip import services
from gossip.models import EntryRow

def attempt(work=lambda: services.get_value("k")):
    try:
        return work()
    except services.GossipError as error:
        return str(error)
"""


@pytest.fixture
def site(tmp_path):
    """A site with `DEBUG = True` and no running node, whose database has `k` set to `old`."""
    made = Project(tmp_path, {"settings.py": "DEBUG = True"})
    assert "old" in made.python("-c", f"{PRELUDE}\nprint({WRITE.format('old')})")[1]
    yield made
    made.kill()


def last_line(site, program):
    code, output = site.python("-W", "ignore", "-c", PRELUDE + program)
    assert code == 0, output
    assert "Traceback" not in output, output
    return output.splitlines()[-1]


FORKS_WHILE_THREADS_READ = """
def has_file_open():
    names = (os.path.realpath(f"/proc/self/fd/{each}") for each in os.listdir("/proc/self/fd"))
    return any("gossip.sqlite3" in name for name in names)

def read():
    while busy:
        services.get("k")

busy, inherited = True, 0
threads = [threading.Thread(target=read) for _ in range(4)]
for thread in threads:
    thread.start()
for _ in range(30):
    services.get("k")
    if os.fork() == 0:
        os._exit(has_file_open())
    inherited += bool(os.wait()[1])
busy = False
for thread in threads:
    thread.join()
print(inherited)
"""


def test_child_inherits_no_sqlite_connection_while_threads_read(site):
    assert last_line(site, FORKS_WHILE_THREADS_READ) == "0"


CHILD = """
{}
if os.fork() == 0:
    sys.stdin.readline()
    seen = attempt()
    connections.close_all()
    gc.collect()
    print(json.dumps(seen))
    sys.exit()
os._exit(0)
"""
IN_A_THREAD = """
queried = threading.Event()
query = lambda: (EntryRow.objects.count(), queried.set(), threading.Event().wait())
threading.Thread(target=query, daemon=True).start()
queried.wait()
"""


@contextmanager
def orphan(site, before):
    """Start a process that runs the code in `before`, forks and exits, leaving its child running.

    Yields a function that makes the child read the key `k`, and returns the value or the error.
    """
    command = [sys.executable, "-c", PRELUDE + CHILD.format(before)]
    with running_process(command, env=site.environment(), stdin=PIPE, stdout=PIPE) as parent:
        assert parent.wait(60) == 0
        yield lambda: json.loads(parent.communicate("\n", 60)[0])


@pytest.mark.full
@pytest.mark.parametrize(
    ("before", "seen"),
    [
        pytest.param("EntryRow.objects.count()", "new", id="a query"),
        pytest.param(
            "next(rows := EntryRow.objects.iterator(chunk_size=1))", "was forked", id="an iterator"
        ),
        pytest.param(IN_A_THREAD, "was forked", id="a query in another thread"),
        pytest.param(WRITE.format("old"), "was forked", id="a development node"),
        pytest.param(
            "(held := transaction.atomic('gossip')).__enter__()", "was forked", id="a transaction"
        ),
    ],
)
def test_read_in_forked_child_returns_no_stale_value_and_leaves_node_database_intact(
    site, before, seen
):
    with orphan(site, before) as let_child_read:
        # A clean stop deletes the write-ahead log that the child may have inherited. The crash then
        # leaves a write in a new log, which the child must not destroy.
        with site:
            site.stop()
        with site:
            site.client.set("k", "new")
            site.kill()
        result = let_child_read()
    with site:
        assert site.client.data() == {"k": "new"}
    assert seen in result


EXIT_FLUSH_TIMEOUT = "atexit.register(lambda: print(attempt()))"
IN_A_LATE_THREAD = """
threading.Thread(target=lambda: (threading.main_thread().join(), print(attempt()))).start()
"""


@pytest.mark.parametrize(
    "read",
    mostly_full([f"attempt()\n{EXIT_FLUSH_TIMEOUT}", EXIT_FLUSH_TIMEOUT, IN_A_LATE_THREAD]),
    ids=["at exit", "first at exit", "in a thread"],
)
def test_read_after_main_thread_exits_uses_database(site, read):
    assert last_line(site, read) == "old"


@pytest.mark.full
def test_read_at_exit_uses_database_while_redis_is_down(site):
    site.settings["GOSSIP_REDIS_URL"] = f"redis://localhost:{CLOSED}"
    assert last_line(site, EXIT_FLUSH_TIMEOUT) == "old"


def test_database_read_in_atexit_handler_fails_with_process_is_stopping_error(site):
    program = """
from gossip.stores.database_reads import StoredEntries
atexit.register(lambda: print(attempt(lambda: StoredEntries("gossip").get_now(["k"]))))
"""
    assert last_line(site, program) == "this process is stopping"
