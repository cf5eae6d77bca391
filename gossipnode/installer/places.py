"""Where an installed node keeps its files, and what its user and units are called."""

from pathlib import Path
from typing import Final

USER: Final = "gossipnode"
CHECKOUT: Final = Path("/opt/gossipnode")
VENV: Final = CHECKOUT / ".venv"
PYTHON: Final = VENV / "bin/python"
EXAMPLES: Final = CHECKOUT / "docs/deployment"
DATA: Final = Path("/var/lib/gossipnode")
CONFIGURATION: Final = Path("/etc/gossipnode")
SETTINGS: Final = CONFIGURATION / "node.env"
KEYS: Final = CONFIGURATION / "cluster.keys"
TOKENS: Final = CONFIGURATION / "tokens.toml"
SYSUSERS: Final = Path("/etc/sysusers.d/gossipnode.conf")
MANAGE: Final = Path("/usr/local/bin/gossipnode-manage")
WATCH: Final = Path("/usr/local/libexec/gossipnode-watch")
SCRIPTS: Final = (Path("/usr/local/bin/gossipnode"), MANAGE, WATCH)

UNITS: Final = Path("/etc/systemd/system")
SERVICE: Final = "gossipnode.service"
"""The unit that operators use. It is either the node's only process, or controls its processes."""
REDIS: Final = "gossipnode-redis.service"
TEMPLATES: Final = tuple(f"gossipnode-{kind}@.service" for kind in ("worker", "daphne", "web"))
UNIT_FILES: Final = (SERVICE, REDIS, *TEMPLATES)
PATTERNS: Final = tuple(name.replace("@", "@*").replace(".", "[.]") for name in UNIT_FILES)
"""Match the node's units, but not an operator's `gossipnode-exporter`.

Even a single name is a pattern here, because systemctl then accepts that the unit doesn't exist.
"""
