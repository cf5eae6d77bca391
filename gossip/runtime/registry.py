"""Where services find the node: in this process, or beside it on this machine.

An engine is registered here while it serves. A process without one, such as a job or a shell, looks
for the node of another process (`set_fallback`).
"""

import asyncio
import os
from collections.abc import Callable
from typing import Protocol

from gossip.runtime.ports import Hub, NodePort


class NodeHandle(Protocol):
    """Access to a node: its engine, or a connection to the process that runs it."""

    @property
    def port(self) -> NodePort:
        """The port that services use."""

    @property
    def hub(self) -> Hub:
        """Where transports register their connections."""

    @property
    def reasons(self) -> tuple[str, ...]:
        """Human-readable problems around the node, known without a request to it."""

    def add_reason(self, reason: str) -> None:
        """Add a reason that health names until the process ends."""


_serving: NodeHandle | None = None
_draining = False
_runs_itself = False
_used = False
_beside: Callable[[], NodeHandle | None] = lambda: None  # noqa: E731


def running() -> NodeHandle | None:
    """Return the node of this process, or else the one beside it; None if neither serves."""
    global _used  # noqa: PLW0603
    _used = True
    return _serving or (None if _runs_itself else _beside())


def was_used() -> bool:
    """Whether this process has asked for the node, or its parent had before the fork."""
    return _used


def set_fallback(find: Callable[[], NodeHandle | None]) -> None:
    """Make `running` call `find` if this process has no node."""
    global _beside  # noqa: PLW0603
    _beside = find


def has_own_node() -> bool:
    """Whether this process has a node of its own, which may be starting, stopping or failing."""
    return _runs_itself


def claim() -> None:
    """Note that this process will run a node itself, so that `running` looks for no other."""
    global _runs_itself  # noqa: PLW0603
    _runs_itself = True


def register(serving: NodeHandle) -> None:
    """Make `running` return this node. Raises `RuntimeError` if the process already has one."""
    global _serving  # noqa: PLW0603  # a process is one node; views find it here
    if _serving is not None:
        raise RuntimeError("this process runs a node already")
    _serving = serving


def unregister(serving: NodeHandle) -> None:
    """Remove this node, if it is the one that is registered."""
    global _serving  # noqa: PLW0603
    if _serving is serving:
        _serving = None


def _start_anew() -> None:
    """Reset a forked process: it does not run its parent's node, but finds it beside itself."""
    global _serving, _draining, _runs_itself
    _serving, _draining, _runs_itself = None, False, False


os.register_at_fork(after_in_child=_start_anew)


async def drain(seconds: float) -> None:
    """Keep serving for a while, but not ready, so that balancers send their requests elsewhere."""
    global _draining  # noqa: PLW0603
    _draining = True
    await asyncio.sleep(seconds)


def draining() -> bool:
    """Whether the node of this process is about to stop."""
    return _draining


_find: Callable[[], NodePort | None] = lambda: None  # noqa: E731


def set_offline_reader(find: Callable[[], NodePort | None]) -> None:
    """Make `port` call `find`."""
    global _find  # noqa: PLW0603
    _find = find


def offline_port() -> NodePort | None:
    """Return a port for reads; None if the project's settings name no node that ran lately."""
    return _find()
