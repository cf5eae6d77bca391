"""The root: a short summary by which two sets are compared."""

from enum import StrEnum
from typing import Annotated

import msgspec
from msgspec import Meta

from gossip.core.replica.entries import MAX_VERSION

MODULUS = 2**128
"""Modulus of the sum, so wide that 2^64 hashes of 64 bits cannot wrap."""
Count = Annotated[int, Meta(ge=0, le=MAX_VERSION)]
SILENT, REFUSED = "silent", "refused"
"""The values of `Root.waits`."""


class Stage(StrEnum):
    """How far a node is in fetching the state of its cluster (`catching_up`)."""

    COMPLETE = "complete"
    FETCHING = "fetching"
    SEARCHING = "searching"
    """It has no peer from which it can fetch."""


class Root(msgspec.Struct, frozen=True, omit_defaults=True):
    """The number of entries in a set, and the sum of their hashes. Equal roots mean equal sets."""

    n: Count
    sum: Annotated[str, Meta(pattern=r"^[0-9a-f]{1,32}\Z")]
    """In hexadecimal digits."""
    floor: Count = 0
    """Old tombstones up to this time were dropped, and are no longer part of the set."""
    stage: Stage = Stage.COMPLETE
    contact: Count = 0
    """The time up to which the store has heard its cluster's deletes (`absence`); 0: unknown."""
    waits: Annotated[str, Meta(max_length=16)] = ""
    """What keeps a node that searches from founding a cluster (`founding`)."""

    def equals(self, other: "Root") -> bool:
        """Whether both sets are equal, whatever else their nodes say."""
        return self.n == other.n and self.sum == other.sum
