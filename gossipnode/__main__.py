"""Lets you run the `gossipnode` command as `python -m gossipnode`."""

import sys

from gossipnode.cli.main import main

if __name__ == "__main__":
    sys.exit(main())
