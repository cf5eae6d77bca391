"""A forked process can use a database only if its parent had closed the file."""

import os
from contextlib import closing

import pytest

from gossip.stores.sqlite import Connection, is_inherited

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
