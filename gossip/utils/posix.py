"""Exit with an explanation if the operating system can't run a node.

Each entry point of the node imports this module first, because importing `fcntl` or `resource`
would otherwise fail with a traceback on Windows. The commands that need POSIX signals or files
import it too, but the client must never do so.
"""

import os

if not hasattr(os, "fork"):
    raise SystemExit(
        "gossipnode: on Windows, a node needs WSL or a container, and so do the management"
        " commands, `import`, `export` and `--exec`. The Python client and commands such as"
        " `gossipnode get` work without either."
    )
