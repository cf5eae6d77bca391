"""Lets `gossip.services` find the node, in this process or in another one.

An engine registers itself here while it is running. If another process (the worker) runs the node,
an ASGI server process registers its connection to that worker. A process that has registered
nothing, such as a background job or a shell, asks its `Fallback` instead. The fallback for Django
projects is in `gossip.host.lookup`.
"""

import asyncio
import os
import traceback
from typing import Protocol

from gossip.runtime.interfaces import Hub, NodeInterface, NodeReader


class NodeHandle(Protocol):
    """Access to a node: its engine, or a connection to the process that runs it."""

    @property
    def interface(self) -> NodeInterface:
        """The interface through which `gossip.services` uses the node."""

    @property
    def hub(self) -> Hub:
        """Where transports register their connections."""

    @property
    def reasons(self) -> tuple[str, ...]:
        """Human-readable health problems that are known without a call to the node."""


class Fallback:
    """Finds a node for a process in which none is registered. This base class finds nothing."""

    def running(self) -> NodeHandle | None:
        """Return a node that is already running, for example in another process, or None."""
        return None

    def reader(self) -> NodeReader | None:
        """Return read-only access to the stored entries when no node is running, if possible."""
        return None

    def writer(self) -> NodeHandle | None:
        """Provide a node for a call that needs one, such as a write, when no node is running.

        For example, a subclass may start a development node. Returns None if it can't provide one.
        """
        return None

    def why_refused(self) -> str | None:
        """Return why no node can start until the operator acts, if that is known."""
        return None

    def why_no_node(self) -> str:
        """Return the error message for a call that found no node."""
        callers = {frame.f_globals.get("__name__") for frame, _ in traceback.walk_stack(None)}
        if (module := os.environ.get("DJANGO_SETTINGS_MODULE", "")) in callers:
            return (
                f"Keys can't be read or written while Django loads the settings ({module}). Move"
                " the call to the code that uses the value, such as a view."
            )
        return (
            'There is no node to call, because Django has not loaded the app "gossip". Add it to'
            " INSTALLED_APPS, and don't make the call while Django is importing the apps. In a"
            " script, also set DJANGO_SETTINGS_MODULE and call django.setup() first. Without"
            " Django, use gossipnode.client instead."
        )


class _Lookup:
    """The places where this process looks for its node."""

    def __init__(self) -> None:
        self.registered: NodeHandle | None = None
        self.development: NodeHandle | None = None
        self.fallback = Fallback()
        self.given_up = ""
        self.used = False


_lookup = _Lookup()
_draining = False
_runs_itself = False


def running() -> NodeHandle | None:
    """Return the running node, or None if there isn't one.

    If no node is registered in this process, ask the `Fallback` to find one. Skip that step if this
    process has called `claim` to announce that it will register a node itself.
    """
    _lookup.used = True
    return _lookup.registered or (None if _runs_itself else _lookup.fallback.running())


def registered() -> NodeHandle | None:
    """Return this process's registered or development node, without asking the `Fallback`."""
    return _lookup.registered or _lookup.development


def was_used() -> bool:
    """Whether `running` has been called in this process, or in its parent before a fork."""
    return _lookup.used


def set_fallback(replacement: Fallback) -> None:
    """Replace the fallback of this process."""
    _lookup.fallback = replacement


def fallback() -> Fallback:
    """Return the `Fallback` to use when `running` finds no node."""
    return _lookup.fallback


def has_own_node() -> bool:
    """Whether this process has announced, by calling `claim`, that it will register a node.

    The node isn't necessarily running: it may be starting or stopping, or may have failed.
    """
    return _runs_itself


def claim() -> None:
    """Record that this process will register a node, so that `running` skips the fallback.

    It will register either its own `Engine`, or a connection to the process that runs the node.
    """
    global _runs_itself  # noqa: PLW0603
    _runs_itself = True


def give_up(why: str) -> None:
    """Record that this process's node has failed permanently, and why."""
    _lookup.given_up = why


def why_given_up() -> str:
    """Return the reason that was passed to `give_up`, or "" if it wasn't called."""
    return _lookup.given_up


def register(node: NodeHandle) -> None:
    """Make `running` return this node. Raises `RuntimeError` if one is already registered."""
    if _lookup.registered is not None:
        raise RuntimeError(
            "This process runs a node already, or is attached to one. Use that node through"
            " gossip.services, or start the second node in a separate process."
        )
    _lookup.registered = node


def register_development(node: NodeHandle) -> None:
    """Register the development node that this process started on demand.

    It is stored separately from a normal node, so `running` relies on the `Fallback` to find it.
    """
    _lookup.development = node


def development() -> NodeHandle | None:
    """Return the development node that this process started on demand, if it is still running."""
    return _lookup.development


def unregister(node: NodeHandle) -> None:
    """Remove this node, if it is the one that is registered."""
    if _lookup.registered is node:
        _lookup.registered = None
    if _lookup.development is node:
        _lookup.development = None


def _reset_after_fork() -> None:
    """Clear the registry in a forked child process.

    The child can't use the node object that it inherited, so it must ask the `Fallback` instead.
    """
    global _draining, _runs_itself
    _lookup.registered, _lookup.development, _lookup.given_up = None, None, ""
    _draining, _runs_itself = False, False


os.register_at_fork(after_in_child=_reset_after_fork)


async def drain(seconds: float) -> None:
    """Report "not ready" but keep serving for a while, so that load balancers can switch away."""
    global _draining  # noqa: PLW0603
    _draining = True
    await asyncio.sleep(seconds)


def draining() -> bool:
    """Whether the node of this process is about to stop."""
    return _draining
