"""Tells the `multiprocessing` children of a test run that they are part of that run.

With `spawn` and `forkserver`, a child doesn't inherit its parent's memory. An environment variable
alone isn't enough, because a server that a test runs with `subprocess` inherits it too, and so do
that server's own workers. So the variable's name has a hash of the runner's authentication key.
`multiprocessing` passes that key to its children before they import anything, whereas every other
program generates a new key.
"""

import os
from hashlib import sha256
from multiprocessing import current_process


def mark_test_run() -> None:
    """Make `is_child_of_test_run` return True in this process's future children."""
    os.environ.setdefault(_variable(), "1")


def is_child_of_test_run() -> bool:
    """Return True if `multiprocessing` started this process in a test run, at any depth."""
    # `parent_process()` would still return None while the child imports its target.
    return current_process().name != "MainProcess" and _variable() in os.environ


def _variable() -> str:
    return f"_GOSSIP_TEST_RUN_{sha256(current_process().authkey).hexdigest()}"
