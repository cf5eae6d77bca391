"""Exit with an explanation if the operating system can't run a node.

Each entry point of the node imports this module first, because importing `fcntl` or `resource`
would otherwise fail with a traceback on Windows. The client must never import it.
"""

import os

if not hasattr(os, "fork"):
    raise SystemExit(
        "gossipnode: a node can't run directly on Windows. Run it in WSL or a container. The Python"
        " client and commands such as `gossipnode get` work without either."
    )
