"""Runs `manage.py` commands in a separate process."""

import os
import re
import sys

from tests.support.child_process import clean_environment, run_command, run_python
from tests.support.nodes.node_process import NodeProcess

WITHOUT_PRIVILEGE = (
    ("setpriv", "--bounding-set=-dac_override,-dac_read_search") if os.geteuid() == 0 else ()
)
"""A command prefix that makes file permissions apply to root, which normally ignores them."""


def manage(
    variables: dict[str, str], *arguments: str, prefix: tuple[str, ...] = ()
) -> tuple[int, str, list[str]]:
    """Run `manage.py`, and return the exit status, stdout and the lines of stderr."""
    command = [*prefix, sys.executable, "manage.py", *arguments]
    env = clean_environment(DJANGO_SUPERUSER_PASSWORD="long-enough-1") | variables
    done = run_command(command, env=env, status=None, warm=True)
    return done.returncode, done.stdout, done.stderr.splitlines()


def gossip(node: NodeProcess, *arguments: str, given: bytes = b"") -> tuple[int, bytes, str]:
    """Run `manage.py gossip` for this node, and return the exit status, stdout and stderr.

    Two kinds of lines are removed from stderr: the database location, which
    test_database_of_commands.py checks, and progress reports, which appear only on slow
    machines.
    """
    options = {"env": node.environment(), "input": given, "text": False}
    done = run_python("manage.py", "gossip", *arguments, status=None, warm=True, **options)
    errors = done.stderr.decode().splitlines(keepends=True)
    passing = re.compile(r"gossipnode: the database is .*\n|\w+ [\d, of]+ entries\n")
    errors = [line for line in errors[:-1] if not passing.fullmatch(line)] + errors[-1:]
    return done.returncode, done.stdout, "".join(errors)
