"""Tools for testing code that uses `gossip.services`.

Tests don't need a running node. Under `manage.py test`, pytest and `python -m unittest`,
`gossip.services` uses an in-memory node, and each test's writes are undone before the next test.
That node applies the same rules as a real one, but has no network or database. It sends signals
only for `MemoryNode.deliver` and `MemoryNode.deliver_gap`. Its node ID is `test-node`, and you can
use it from any thread or event loop.

Use `override_entries` to set keys for a test. To fake other members and their messages, use
`memory_node`, or the pytest fixture `gossip`, which provides the same `MemoryNode`. The fixture is
available whenever gossipnode is installed. Otherwise, run `pytest -p gossip.testing_plugin`.

The automatic isolation has limits, which `docs/django/testing.md` lists. For example, a program
that a test runs with `subprocess` reaches the real node.
"""

# Start reading at `node`, which defines `memory_node`, and then at `isolation`, which undoes each
# test's writes.

from gossip.testing.node import MemoryNode, memory_node
from gossip.testing.overriding import override_entries

__all__ = ["MemoryNode", "memory_node", "override_entries"]
