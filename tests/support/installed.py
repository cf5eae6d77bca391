"""A plugin that ends pytest with one line if the suite's own packages are missing.

It loads before `conftest.py`, whose imports would end in a traceback.
"""

import sys
from importlib.util import find_spec

_NEEDED = ("django", "pytest_django", "pytest_asyncio", "hypothesis", "playwright", "schemathesis")

if missing := [name for name in _NEEDED if find_spec(name) is None]:
    sys.exit(
        f"The tests need {', '.join(missing)} and more:"
        " run `pip install -r requirements-dev.txt`, or `make test`."
    )
