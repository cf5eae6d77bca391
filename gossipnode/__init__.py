"""The Django project of a standalone node, the `gossipnode` command and the Python client.

Start with `settings` for the project, `cli` for the command, or `client` for the client.

PYTEST_DONT_REWRITE: without this marker, pytest warns if the package is imported before pytest
loads our plugin.
"""

import sys

# Check this before importing `gossip`, where older versions of Python fail with a `SyntaxError`.
if sys.version_info < (3, 15):  # noqa: UP036
    sys.exit(
        "Python 3.15 or newer is required. Create a virtual environment with it, and install"
        " requirements.txt there."
    )

import gossip.utils.integrity  # noqa: F401
