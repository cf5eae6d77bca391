"""The nodes of a client: which one to ask first, and the connections of each process to them."""

import os
from collections.abc import Callable, Collection
from typing import Final, Generic, TypeVar

T = TypeVar("T")

INHERITED: Final[list[object]] = []
"""Answers that the parent process was reading at a fork. The garbage collector would close them,
which takes the parent's locks and removes the socket from the parent's event loop."""


class Nodes:
    """Chooses among the nodes of a client, which are numbered in the order of their URLs.

    The client stays with a node for as long as it answers, so that it reads its own writes.
    Threads need no lock: if two of them disagree, a request begins at another node.
    """

    def __init__(self, count: int) -> None:
        self.count = count
        self._preferred = 0

    def choose(self, tried: Collection[int] = ()) -> int:
        """Return the node to ask next. At least one must not be among the `tried`."""
        first = self._preferred
        in_turn = ((first + step) % self.count for step in range(self.count))
        return next(node for node in in_turn if node not in tried)

    def prefer(self, node: int) -> None:
        """Ask this node first from now on."""
        self._preferred = node

    def avoid(self, node: int) -> None:
        """Stop asking this node first."""
        if self._preferred == node:
            self._preferred = (node + 1) % self.count


class PerProcess(Generic[T]):
    """Something that a forked process must not share with its parent: sockets and locks.

    The child keeps the parent's object and never touches it. No lock guards the objects, because
    a fork could copy it while another thread holds it.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._made = {os.getpid(): make()}

    def get(self) -> T:
        """Return the object of this process."""
        pid = os.getpid()
        if pid not in self._made:
            self._made.setdefault(pid, self._make())
        return self._made[pid]
