"""Behaviour on an unsupported Python, which these tests imitate by changing the version number."""

import sys

import pytest

from tests.support.child_process import run_command

LIKE_OLDER_PYTHON = """
import runpy, sys
sys.version_info = (3, 14, 0, "final", 0)
# Python 3.13 and older can't parse this package.
sys.modules["gossip"] = None
"""


@pytest.mark.parametrize(
    "start",
    [
        "runpy.run_path('manage.py', run_name='__main__')",
        "runpy.run_module('gossipnode', run_name='__main__')",
        "import gossipnode.asgi",
    ],
    ids=["manage.py", "command", "ASGI server"],
)
def test_entry_point_names_required_python_version(start):
    done = run_command([sys.executable, "-c", LIKE_OLDER_PYTHON + start], status=1)
    assert done.stderr.startswith("Python 3.15 or newer is required.")
