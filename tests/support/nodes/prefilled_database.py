"""Imports data into a node's database before the node starts."""

import json
import sys
import time
from collections.abc import Mapping

from tests.support.child_process import run_command
from tests.support.nodes.node_process import NodeProcess


def fill(node: NodeProcess, values: Mapping[str, object], *options: str, age: float = 60.0) -> None:
    """Import these values as if they were written `age` seconds ago. None is a delete."""
    at = int((time.time() - age) * 1000)
    lines: list[object] = [{"format": "gossipnode-state", "release": 1}]
    for key, value in values.items():
        content = {"deleted": True} if value is None else {"value": value}
        lines.append({"key": key, "version": at, "timestamp": at} | content)
    lines.append({"entries": len(values)})
    file = node.data_dir.with_suffix(".jsonl")
    file.write_text("".join(f"{json.dumps(line)}\n" for line in lines))
    command = [*node.prefix, sys.executable, "manage.py", "gossip", "import", str(file)]
    # A command with a prefix never runs in a fork, so the prefix can select an earlier release.
    run_command([*command, *options], env=node.environment(), warm=True)
