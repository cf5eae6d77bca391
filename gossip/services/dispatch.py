"""Runs a call in the node's event loop, with a timeout; and the errors of the services.

in the node's loop       the caller awaits the coroutine itself, without a task or a future
in another event loop    the coroutine runs in the node's loop, and the caller awaits the result
in a thread              the coroutine runs in the node's loop, and the thread blocks meanwhile
with `NO_LOOP`           the caller runs the coroutine itself
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final, TypeVar

from gossip.core.errors import GossipError, WriteUnanswered
from gossip.runtime import registry
from gossip.runtime.ports import NO_LOOP, NodePort, Unavailable
from gossip.runtime.tasks import running_loop

TIMEOUT = 10.0
"""Seconds. A commit takes milliseconds, and a write waits at most five seconds for its copies."""

T = TypeVar("T")

_OWN_NODE_DOWN: Final = "the node of this process is starting or stopping, or has failed"


class NoEngine(GossipError):
    """No node runs in this process, and none responds in another with its data directory."""

    def __init__(self, *, ours: bool = False) -> None:
        """`ours`: whether the process should have a node of its own."""
        why = _OWN_NODE_DOWN if ours else registry.fallback().why_no_node()
        super().__init__(registry.why_given_up() or registry.fallback().why_refused() or why)


class UnknownKey(GossipError, KeyError):
    """The key was never written, or is deleted."""

    def __init__(self, key: str) -> None:
        super().__init__(key)
        self.key = key

    def __str__(self) -> str:
        return f"Key '{self.key}' not found"


class UnknownMember(GossipError, KeyError):
    """No such member is listed."""

    def __str__(self) -> str:
        return f"Member '{self.args[0]}' is not listed"


class ForgetRefused(GossipError):
    """The member is connected: stop it, and it leaves by itself."""


def serving_port() -> NodePort:
    """Return the port of the node, which this call may start. Raises `NoEngine`, `Unavailable`."""
    found = registry.running() or registry.fallback().writer()
    if found is None:
        raise NoEngine(ours=registry.has_own_node())
    return found.port


def reading_port() -> NodePort:
    """Return a port that reads entries, even if no node runs. Raises `NoEngine`."""
    if (found := registry.running()) is not None:
        return found.port
    if (port := registry.fallback().reader()) is None:
        raise NoEngine(ours=registry.has_own_node())
    return port


def check_store() -> None:
    """Raise `Unavailable` if the store is refused. Call it before you query the tables yourself."""
    if why := registry.fallback().why_refused():
        raise Unavailable(why)


def read(port: NodePort, work: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
    """Return an awaitable, for any event loop, that gives the result of a coroutine of the port.

    It raises what the coroutine raises, and `Unavailable` if the node's loop takes too long.
    """
    if asyncio.get_running_loop() is port.loop or port.loop is NO_LOOP:
        return work
    return _with_timeout(port, work, Unavailable)


def write(port: NodePort, work: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
    """Like `read`, for a coroutine that changes something. Raises `WriteUnanswered` on timeout."""
    return _with_timeout(port, work, WriteUnanswered)


def wait(
    instead: str,
    work: Callable[[], Coroutine[Any, Any, T]],
    timeout_error: Callable[[str], GossipError] = Unavailable,
    port: NodePort | None = None,
) -> T:
    """Run this coroutine in the node's event loop, and block the thread until it returns.

    Raises what the coroutine raises, `timeout_error` after `TIMEOUT`, and `NoEngine`. Raises
    `RuntimeError` in the node's own loop, where blocking would stop the node; `instead` names the
    coroutine function to await there.
    """
    port = port or serving_port()
    if port.loop is NO_LOOP:
        return _run_without_loop(work())
    refuse_own_loop(port, instead)
    future = asyncio.run_coroutine_threadsafe(work(), port.loop)
    try:
        return future.result(TIMEOUT)
    except TimeoutError:
        future.cancel()
        raise timeout_error(_timeout_message()) from None


def refuse_own_loop(port: NodePort, instead: str) -> None:
    """Raise `RuntimeError` in the node's event loop, naming the coroutine function to await."""
    if running_loop() is port.loop:
        raise RuntimeError(f"in the node's event loop, await {instead}() instead")


def _run_without_loop(work: Coroutine[Any, Any, T]) -> T:
    try:
        work.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    raise RuntimeError("a port without an event loop must not suspend")


async def _with_timeout(
    port: NodePort, work: Coroutine[Any, Any, T], timeout_error: Callable[[str], GossipError]
) -> T:
    try:
        async with asyncio.timeout(TIMEOUT):
            if asyncio.get_running_loop() is port.loop:
                return await work
            return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, port.loop))
    except TimeoutError:
        raise timeout_error(_timeout_message()) from None


def _timeout_message() -> str:
    return f"the node did not answer within {TIMEOUT:g} s"
