"""Conditions of a local write: compare and set.

Only this node checks a condition. It uses the key's current entry, or a later local write that is
still waiting for its commit. A concurrent write on another node may still win afterwards. Each
condition's `holds` method returns whether an entry meets the condition at the given Unix time.
"""

import msgspec

from gossip.core.replica.entries import Entry


class AtVersion(msgspec.Struct, frozen=True, tag=True):
    """A condition that is met if the key has this version, even if that version is a delete.

    Passing `only_if=AtVersion(7)` is the same as passing `if_version=7`.
    """

    version: int
    """The required version, from 1 to 2**53 - 1."""

    def holds(self, entry: Entry | None, _wall: int) -> bool:
        return entry is not None and entry.version == self.version


class OneOf(msgspec.Struct, frozen=True, tag=True):
    """A condition that is met if the key exists and its current `Entry.tag` is one of `tags`.

    An entry's tag distinguishes two different values, even if two nodes wrote them with the same
    version. It is unrelated to the tags of a member.
    """

    tags: frozenset[str]
    """The accepted values of `Entry.tag`, each of which identifies one write of the key."""

    def holds(self, entry: Entry | None, wall: int) -> bool:
        return entry is not None and entry.lasts(wall) and entry.tag in self.tags


class Present(msgspec.Struct, frozen=True, tag=True):
    """A condition that is met if the key exists."""

    def holds(self, entry: Entry | None, wall: int) -> bool:
        return entry is not None and entry.lasts(wall)


class Absent(msgspec.Struct, frozen=True, tag=True):
    """A condition that is met if the key was never set, was deleted, or has expired."""

    def holds(self, entry: Entry | None, wall: int) -> bool:
        return entry is None or not entry.lasts(wall)


Simple = AtVersion | OneOf | Present | Absent
"""The type of any condition other than `All`."""


class All(msgspec.Struct, frozen=True, tag=True):
    """A condition that is met if all of several conditions are met."""

    parts: tuple[Simple, ...]
    """The conditions to check. They can't include another `All`."""

    def holds(self, entry: Entry | None, wall: int) -> bool:
        return all(part.holds(entry, wall) for part in self.parts)


Condition = Simple | All
"""The type of the `only_if` argument of a write."""
