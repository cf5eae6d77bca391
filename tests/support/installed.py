"""A plugin that ends pytest with one line if the suite's own packages are missing.

It loads before `conftest.py`, whose imports would end in a traceback. It also loads our public
plugin for the tests of an app in the checkout, where the package is seldom installed.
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
    # An installed package has registered it under this name, and pytest refuses a second one.
    if not config.pluginmanager.has_plugin("gossip"):
        config.pluginmanager.import_plugin("gossip.testing_plugin")
