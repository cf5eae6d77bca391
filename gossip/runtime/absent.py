"""Where reads go while no process runs the node: to a proxy that reads its database."""

from collections.abc import Callable

from gossip.runtime.ports import NodePort

_find: Callable[[], NodePort | None] = lambda: None  # noqa: E731


def register(find: Callable[[], NodePort | None]) -> None:
    """Make `port` call `find`."""
    global _find  # noqa: PLW0603
    _find = find


def port() -> NodePort | None:
    """Return a port for reads; None if the project's settings name no node that ran lately."""
    return _find()
