"""Chooses the node for a call, and runs the call in that node's event loop.

`running_node` and `readable_node` return the node in this process, or a connection to the process
that runs it. How one of its coroutines runs depends on where the caller is:

- In the node's event loop, the caller awaits it directly, without a task or a future.
- In another event loop, it runs in the node's loop and the caller awaits the result.
- In a thread without an event loop, it runs in the node's loop while the thread blocks.
- If a reader has no event loop, such as the one that reads directly from the node's database, the
  caller runs the coroutine in its own thread.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final

from gossip.core.errors import GossipError, Unavailable, WriteUnanswered
from gossip.runtime import registry
from gossip.runtime.interfaces import NodeInterface, NodeReader
from gossip.runtime.tasks import running_loop
from gossip.texts.http_errors import Effect

TIMEOUT = 10.0
"""How many seconds to wait for the node.

This leaves time for a write to commit, which normally takes milliseconds, and then to wait up to
five seconds for other nodes to confirm it.
"""


_OWN_NODE_DOWN: Final = "the node of this process is starting or stopping, or has failed"


class NoEngine(GossipError):
    """The local node isn't running, so the call did nothing.

    No node runs in this process, and no other process with the same data directory responds. The
    message explains why. Start the node with `manage.py rungossip`, or use `gossip.embed` to run it
    in your ASGI server.

    Reads of keys raise this exception only if they can't use the node's database instead. For
    example, that happens if no node has ever run, or if a data directory that was created in
    development is used with cluster settings.
    """

    def __init__(self, *, ours: bool = False) -> None:
        """Build the error message. `ours` is True if this process is supposed to run the node."""
        fallback = registry.fallback()
        known = registry.why_given_up() or fallback.why_refused()
        super().__init__(known or (_OWN_NODE_DOWN if ours else fallback.why_no_node()))


class UnknownKey(GossipError, KeyError):
    """The key that you tried to delete doesn't exist on the local node.

    This is also a `KeyError`.

    Attributes:
        key: The key that wasn't found.
        effect: `"applied"` if the node recorded the delete anyway, so that it also removes the key
            from other nodes. Otherwise `"none"`, or `"unknown"` if the node can't tell.
    """

    reason = "missing-key"

    def __init__(self, key: str, effect: Effect = "none") -> None:
        super().__init__(key)
        self.effect = effect
        self.key = key

    def __str__(self) -> str:
        return f"Key '{self.key}' not found"


class UnknownMember(GossipError, KeyError):
    """The member that you tried to forget isn't known to the local node.

    This is also a `KeyError`.
    """

    reason = "missing-member"

    def __str__(self) -> str:
        return f"Member '{self.args[0]}' is not listed"


class ForgetRefused(GossipError):
    """The member that you tried to forget is connected and responding, or is the local node.

    Stop that member instead. It leaves the cluster by itself when it shuts down.

    You can forget a suspected or lost member even if its connection is still open.
    """

    reason = "member-running"


def running_node() -> NodeInterface:
    """Return the interface to the running node. In development, start the node if necessary.

    Raises `NoEngine` if there is no node, and `Unavailable` if starting one failed.
    """
    found = registry.running() or registry.fallback().writer()
    if found is None:
        raise NoEngine(ours=registry.has_own_node())
    return found.interface


def readable_node() -> NodeReader:
    """Return an interface that reads from the node or its database, or raise `NoEngine`."""
    if (found := registry.running()) is not None:
        return found.interface
    if (node := registry.fallback().reader()) is None:
        raise NoEngine(ours=registry.has_own_node())
    return node


def check_store() -> None:
    """Raise `Unavailable` if the node's database must not be used with the current settings.

    Call this before you query the node's tables directly.
    """
    if why := registry.fallback().why_refused():
        raise Unavailable(why)


def read[T](node: NodeReader, work: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
    """Wrap a read from the node so that it can be awaited in any event loop.

    If the node runs in a different loop, the read raises `Unavailable` after `TIMEOUT` seconds.
    """
    if asyncio.get_running_loop() is node.loop or node.loop is None:
        return work
    return run_in_node_loop(node, work, Unavailable)


async def run_in_node_loop[T](
    node: NodeReader,
    work: Coroutine[Any, Any, T],
    timeout_error: Callable[[str], GossipError] = WriteUnanswered,
) -> T:
    """Run `work` in the node's event loop, and raise `timeout_error` after `TIMEOUT` seconds."""
    try:
        async with asyncio.timeout(TIMEOUT):
            if (loop := node.loop) is None or loop is asyncio.get_running_loop():
                return await work
            return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, loop))
    except TimeoutError:
        raise timeout_error(_timeout_message()) from None


def wait[T](
    instead: str,
    work: Callable[[], Coroutine[Any, Any, T]],
    timeout_error: Callable[[str], GossipError] = Unavailable,
    node: NodeReader | None = None,
) -> T:
    """Run `work()` in the node's event loop, and block the thread until it returns.

    Exceptions from `work()` propagate. Raises `timeout_error` after `TIMEOUT` seconds, and
    `NoEngine` if no node is running.

    A call from the node's own loop would block the node, so it raises `RuntimeError`. `instead` is
    the name of the async function that the error message recommends.
    """
    node = node or running_node()
    if node.loop is None:
        return _run_without_loop(work())
    refuse_own_loop(node, instead)
    future = asyncio.run_coroutine_threadsafe(work(), node.loop)
    try:
        return future.result(TIMEOUT)
    except TimeoutError:
        future.cancel()
        raise timeout_error(_timeout_message()) from None


def refuse_own_loop(node: NodeReader, instead: str) -> None:
    """Raise `RuntimeError` in the node's event loop, naming the coroutine function to await."""
    if node.loop is not None and running_loop() is node.loop:
        raise RuntimeError(
            "This function would block the node's event loop, so you can't call it from async code"
            f" such as an async view. Use await {instead}() instead."
        )


def _run_without_loop[T](work: Coroutine[Any, Any, T]) -> T:
    try:
        work.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    raise RuntimeError("A synchronous read tried to wait for async I/O without an event loop.")


def _timeout_message() -> str:
    return f"the node did not answer within {TIMEOUT:g} s"
