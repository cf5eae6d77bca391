#!/usr/bin/env python
"""Run a Django command with this project's settings."""

import os
import sys

if __name__ == "__main__":
    if sys.version_info < (3, 15):  # noqa: UP036  # an older Python would fail with a SyntaxError
        sys.exit(
            "Python 3.15 or newer is required. Create a virtual environment with it, and install"
            " requirements.txt there."
        )
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "gossipnode.settings")
    try:
        from gossip.management.running import run
    except ModuleNotFoundError as error:
        sys.exit(
            f"{error}. Run `make run` once, and then `. .venv/bin/activate`; or run"
            " `pip install -r requirements.txt` in a virtual environment of your own."
        )
    run(sys.argv)
