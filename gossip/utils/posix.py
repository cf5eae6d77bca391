"""Exit with an explanation on a system without `os.fork`, such as Windows.

Each entry point of the node imports this module early, because importing `fcntl` or `resource`
would otherwise fail with a traceback on Windows. The commands that need POSIX signals or files
import it too, but the client must never do so.
"""

import os

if not hasattr(os, "fork"):
    raise SystemExit(
        "gossipnode: On Windows, use WSL or a container to run a node, a management command,"
        " `import`, `export` or `--exec`. The Python client and commands such as"
        " `gossipnode get` work directly on Windows."
    )
