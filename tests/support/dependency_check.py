"""A pytest plugin that exits with a one-line message if test dependencies are missing.

It loads before `conftest.py`, whose imports would otherwise fail with a traceback. It also loads
`gossip.testing_plugin`, which pytest finds by itself only if gossipnode is installed as a package.
"""

import sys
from importlib.util import find_spec

_NEEDED = ("django", "pytest_django", "pytest_asyncio", "hypothesis")

if missing := [name for name in _NEEDED if find_spec(name) is None]:
    sys.exit(
        f"The tests need {', '.join(missing)} and more:"
        " run `pip install -r requirements-dev.txt`, or `make test`."
    )


def pytest_configure(config):
    # If gossipnode is installed, the plugin is already registered as "gossip", and pytest would
    # refuse to register it twice.
    if not config.pluginmanager.has_plugin("gossip"):
        config.pluginmanager.import_plugin("gossip.testing_plugin")
