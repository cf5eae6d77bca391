"""A forked process can use a database only if its parent had closed the file."""

import os
from contextlib import closing

import pytest

from gossip.stores.sqlite import Connection, is_inherited
from tests.support.child_process import run_python

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning"),
]


def is_inherited_after_fork(file):
    if (pid := os.fork()) == 0:
        status = 2
        try:
            status = int(is_inherited(file))
        finally:
            os._exit(status)
    return {0: False, 1: True}[os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])]


def test_database_is_inherited_only_until_connection_is_closed(file):
    with closing(Connection(file)) as connection:
        assert is_inherited_after_fork(file)
    # The closed connection is still referenced, so garbage collection can't have removed it.
    assert not is_inherited_after_fork(connection.file)


WITHOUT_DESCRIPTORS = """
import os, resource, sys
import django.db
from django.conf import settings
from gossip.stores.sqlite import Connection, is_inherited

settings.configure()
connections = [Connection(file) for file in sys.argv[1:]]
django.db.connections.all()
resource.setrlimit(resource.RLIMIT_NOFILE, (0, 0))
if os.fork() == 0:
    print(all(map(is_inherited, sys.argv[1:])), flush=True)
    os._exit(0)
os.wait()
"""


def test_child_without_free_descriptors_protects_every_database(tmp_path):
    done = run_python("-c", WITHOUT_DESCRIPTORS, tmp_path / "one", tmp_path / "two")
    assert (done.stdout, done.stderr) == ("True\n", "")
