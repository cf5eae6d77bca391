"""Remembers what a watch has reported, so that after a break it only reports what changed.

Theory of operation. When a client connects again, the node sends the events that it remembers. If
these do not reach back far enough, the keys are read again and compared with what was reported. A
change that was found this way may come again as an event, and an older one before it. The last
report on a key always has its current value.

Events and keys may come from different processes of a node, one of them some milliseconds behind.
So a reading never reverts an event: a lower version is ignored, and a missing key counts as deleted
only when it is missing for the second time.

Another node may be behind by any time. So a watch of several nodes ignores older events too, and
remembers deletes, lest an older value revive a key. A missing key counts as deleted only at the
node that last showed it: any other may not have got it yet.
"""

import json
from collections import OrderedDict
from collections.abc import Hashable
from typing import Final, NamedTuple

from gossipnode.client.values import Change

DELETES: Final = 100_000
"""Deletes that a watch of several nodes remembers: as many as the old ones that a node keeps."""


class _Value(NamedTuple):
    version: int
    digest: int
    node: Hashable
    """The node that last showed it."""


class Known:
    """The version and a hash of the value of each key that has one."""

    def __init__(self, *, several_nodes: bool) -> None:
        self._several_nodes = several_nodes
        self._values: dict[str, _Value] = {}
        self._deletes: OrderedDict[str, int] = OrderedDict()
        self._silent: dict[str, Hashable] = {}
        """Keys that were read but not reported, with the node: an event is news even if it says
        the same."""
        self._unseen: set[str] = set()
        self._missing: set[str] = set()
        self._node: Hashable = None

    def hear(self, change: Change) -> bool:
        """Remember the change in an event; return whether to report it."""
        was_silent = change.key in self._silent
        # The first reading may be ahead of the events of its own node, which are still news.
        is_early = was_silent and self._silent[change.key] == self._node
        if self._several_nodes and self._is_outdated(change) and not is_early:
            return False
        self._silent.pop(change.key, None)
        return self._learn(change) or was_silent

    def begin_reading(self, node: Hashable) -> None:
        """Prepare for a reading of all keys. The events come from this node too from now on."""
        if node != self._node:
            self._node, self._missing = node, set()
        self._unseen = {key for key, value in self._values.items() if value.node == node}

    def read(self, change: Change, *, tells: bool) -> bool:
        """Remember a change that was read; return whether to report it.

        Without `tells`, a key that is read for the first time is not reported.
        """
        self._unseen.discard(change.key)
        if self._is_outdated(change):
            return False
        had_value = change.key in self._values
        if not self._learn(change):
            return False
        if had_value or (tells and not change.deleted):
            self._silent.pop(change.key, None)
            return True
        if not tells and (change.key in self._values or change.key in self._deletes):
            self._silent[change.key] = self._node
        return False

    def infer_no_deletes(self) -> None:
        """Take no key for missing in this reading: the node says that it may lack some."""
        self._unseen.clear()

    def finish_reading(self) -> list[Change]:
        """Return the deletions of keys that are gone, without a tombstone in the state."""
        gone = sorted(self._unseen & self._missing)
        self._missing, self._unseen = self._unseen, set()
        for key in gone:
            self._silent.pop(key, None)
            # The node may have lost the entry, so the same version must be able to return.
            self._remember_delete(key, self._values.pop(key).version - 1)
        return [Change(key, deleted=True) for key in gone]

    def _is_outdated(self, change: Change) -> bool:
        version = change.version or 0
        if (known := self._values.get(change.key)) is not None:
            return version < known.version
        # A delete wins over a value of the same version.
        return version <= self._deletes.get(change.key, -1)

    def _learn(self, change: Change) -> bool:
        """Remember a change; return whether it is news."""
        if change.deleted:
            self._values.pop(change.key, None)
            self._remember_delete(change.key, change.version or 0)
            return True
        self._deletes.pop(change.key, None)
        # Two nodes may write different values with the same version.
        new = _Value(change.version or 0, hash(json.dumps(change.value)), self._node)
        old = self._values.get(change.key)
        self._values[change.key] = new
        return old is None or (old.version, old.digest) != (new.version, new.digest)

    def _remember_delete(self, key: str, version: int) -> None:
        if self._several_nodes:
            self._deletes[key] = version
            self._deletes.move_to_end(key)
            if len(self._deletes) > DELETES:
                oldest, _ = self._deletes.popitem(last=False)
                self._silent.pop(oldest, None)
