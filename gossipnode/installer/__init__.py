"""Installs a node as a systemd service, runs that service's steps, and removes it again.

Start with `plan`, which makes every decision, and then read `install`, which carries the plan out.
The files that are installed are in `docs/deployment/`.

Only `check` may import anything but the standard library, because the rest runs before pip has.

| module | content |
|---|---|
| `arguments` | the variables of `make install` |
| `machine` | the facts that the decisions need |
| `plan` | what to install, or why to refuse |
| `install`, `uninstall` | the changes to the machine |
| `readiness` | asks the node whether it is ready, and reports on an installation |
| `service` | what `gossipnode.service` does to start, reload and stop |
| `manage` | the `gossipnode-manage` command |
| `check` | checks the settings with the node's own code |
| `node_env` | reads and extends `node.env` |
| `systemd`, `places` | calls to systemd, and the names of files and units |
"""

INVALID = 3
"""The exit code of `check` for settings that the node would refuse."""


class Refusal(Exception):
    """A step can't be taken. The message says why, and what to do."""
