#!/usr/bin/env python
"""Run a Django command with this project's settings."""

import os
import sys

if __name__ == "__main__":
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "gossipnode.settings")
    try:
        import gossipnode  # noqa: F401  (exits with an explanation if Python is too old)
        from gossip.management.running import run
    except ModuleNotFoundError as error:
        sys.exit(
            f"{error}. Run `make run` once, and then `. .venv/bin/activate`; or run"
            " `pip install -r requirements.txt` in a virtual environment of your own."
        )
    run(sys.argv)
