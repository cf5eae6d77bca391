"""Process-wide helpers for stop signals, forced exit, garbage collection and file descriptors."""

import asyncio
import gc
import os
import resource
import signal
import socket
import sys
import threading
import traceback
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from types import FrameType
from typing import Any, Final, NoReturn

from gossip.core.limits import Limits
from gossip.logs.logger import get_logger
from gossip.rpc.server import SOCKET
from gossip.runtime.streams.watchers import WATCHERS
from gossip.utils.asgi import Scope
from gossip.utils.open_streams import STREAMS

EXIT_GRACE: Final = 0.5
"""Seconds that threads get to finish before a forced exit.

This is short because the whole shutdown must fit into 5 seconds.
"""
MAX_SOCKETS: Final = 3_000
"""The maximum number of HTTP and WebSocket connections to a server from `gossip.host.servers`.

This leaves room for about 1,000 each of peers, watchers and other clients.
"""
BACKLOG: Final = 512
"""How many incoming connections the kernel may queue.

asyncio accepts all queued connections before the socket limit closes any of them, so they must fit
into the spare file descriptors.
"""
OTHERS: Final = Limits().links + WATCHERS + 52
"""File descriptors to reserve in addition to those for accepted sockets.

They are for outgoing connections to peers, sockets that forward the connections of peers to the
worker, and about 30 files.
"""
LISTENER_POLL: Final = 0.25
"""Seconds between checks of whether the server's listening socket is still open."""

Handler = Callable[[int, FrameType | None], object]

_log = get_logger()


def on_stop(stop: Callable[[signal.Signals], None]) -> Callable[[], None]:
    """Call `stop` once, in the running event loop, on a stop signal.

    The stop signals are SIGTERM, SIGINT and, if it still has its default handler, SIGHUP. After the
    first signal, SIGINT kills the process. The others are ignored, because tools that stop a
    process group may send them twice.

    Returns a function that restores the previous signal handlers. Outside the main thread, no
    handlers are installed, so `stop` is never called.
    """
    if threading.current_thread() is not threading.main_thread():
        return lambda: None
    loop = asyncio.get_running_loop()
    former = {each: signal.getsignal(each) for each in (signal.SIGTERM, signal.SIGINT)}
    # Closing a terminal sends SIGHUP. Handle it only if it has the default handler, because `nohup`
    # ignores this signal and some servers use it to reload.
    if signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:
        former[signal.SIGHUP] = signal.SIG_DFL

    def handle(number: int, _frame: FrameType | None) -> None:
        for each in former:
            # From now on, SIGINT kills the process and the other stop signals are ignored. Use a
            # no-op handler rather than `SIG_IGN`, which child processes would inherit.
            signal.signal(each, signal.SIG_DFL if each is signal.SIGINT else lambda *_: None)
        loop.call_soon_threadsafe(stop, signal.Signals(number))

    def restore() -> None:
        for each, handler in former.items():
            signal.signal(each, handler)

    for each in former:
        signal.signal(each, handle)
    return restore


def chain_stop_handler(stop: Callable[[], None]) -> None:
    """Call `stop` in the running event loop when the server handles SIGTERM or SIGINT.

    The server's own signal handler still runs immediately. This does nothing outside the main
    thread, or for a signal that has no handler in Python.
    """
    if threading.current_thread() is not threading.main_thread():
        return
    loop = asyncio.get_running_loop()

    def handle(theirs: Handler, number: int, frame: FrameType | None) -> None:
        if not loop.is_closed():
            loop.call_soon_threadsafe(stop)
        theirs(number, frame)

    for each in (signal.SIGTERM, signal.SIGINT):
        if callable(former := signal.getsignal(each)):
            signal.signal(each, partial(handle, former))


def forward_signal(number: signal.Signals) -> None:
    """Raise a stop signal that we delayed, so that the server handles it.

    SIGHUP is replaced by SIGTERM, because the server may not handle SIGHUP.
    """
    signal.raise_signal(signal.SIGTERM if number is signal.SIGHUP else number)


_Sockets = dict[int, tuple[object, int | None]]
"""The address and the inode of each socket, by file descriptor."""


class Listener:
    """Detects that the ASGI server is stopping, by watching the server's listening socket.

    A server closes that socket before it waits for open connections to finish. It does so both when
    it stops and when it recycles (replaces) this process. There is no other timely notice of
    recycling: no signal is sent, and `lifespan.shutdown` arrives only after the connections close.
    """

    def __init__(self) -> None:
        self._address: Sequence[Any] | None = None
        self._connected = asyncio.Event()

    def note_connection(self, scope: Scope) -> None:
        """Record the server's address from an ASGI scope, so that we can find its listening socket.

        The search waits for the first connection, because that socket may not exist yet during
        lifespan startup.
        """
        self._address = scope.get("server")
        self._connected.set()

    async def end_streams_once_closed(self) -> bool:
        """Wait until the listening socket is closed, and then end streams and peer connections.

        Start this before the server accepts connections. Returns False if the socket can't be
        found.
        """
        # Create a new event and allow streams again. An earlier server may have run and stopped in
        # this process, in a different event loop.
        self._connected = asyncio.Event()
        STREAMS.allow()
        # Also remember the sockets that exist now. The server may close its socket between
        # accepting the first connection and passing it to us.
        earlier = _listeners()
        await self._connected.wait()
        if not (address := self._address):
            return False
        if not (found := _listeners_at(address, _listeners()) or _listeners_at(address, earlier)):
            return False
        # Stop waiting when any descriptor of the socket is closed. With `--fd`, uvicorn closes only
        # its own duplicate.
        while all(_inode(each) == inode for each, inode in found.items()):  # noqa: ASYNC110  # no event to wait for
            await asyncio.sleep(LISTENER_POLL)
        STREAMS.end()
        return True


def _listeners() -> _Sockets:
    """Return the listening sockets of this process."""
    try:
        descriptors = [int(name) for name in os.listdir("/dev/fd")]  # noqa: PTH208
    except OSError:
        return {}
    return {each: (name, _inode(each)) for each in descriptors if (name := _listens_at(each))}


def _listeners_at(address: Sequence[Any], sockets: _Sockets) -> dict[int, int | None]:
    """Return the file descriptors that listen on an ASGI `server` address, with their inodes."""
    return {each: inode for each, (name, inode) in sockets.items() if _is_at(name, address)}


def _listens_at(descriptor: int) -> object:
    """Return the address of a non-blocking listening socket, or None for any other descriptor."""
    try:
        # Skip blocking descriptors. Event loops don't use them, and wrapping one in a socket object
        # could make it non-blocking.
        if os.get_blocking(descriptor):
            return None
        # Don't duplicate the descriptor. If it is a database file, closing the duplicate would
        # release SQLite's locks.
        probe = socket.socket(fileno=descriptor)
        try:
            listens = probe.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
            return probe.getsockname() if listens else None
        finally:
            probe.detach()
    except OSError:
        return None


def _is_at(name: object, address: Sequence[Any]) -> bool:
    """Return True if a socket whose `getsockname()` is `name` appears to listen on `address`."""
    host, port = address
    if isinstance(name, tuple):
        # Compare only the port, because the socket may listen on all interfaces.
        return bool(name[1] == port)
    if not isinstance(name, str) or name.endswith(f"/{SOCKET}"):
        return False
    # For a Unix socket, gunicorn reports the first two characters of the path as the host and port,
    # so `/run/web.sock` becomes `("/", "r")`. The path of the node's RPC socket may start with the
    # same characters, which is why that socket is excluded above. Otherwise, a node failure that
    # closes the RPC socket would look like the server stopping.
    return name == host or tuple(name[:2]) == (host, port)


def _inode(descriptor: int) -> int | None:
    """Return the inode of a file descriptor, or None if it is closed.

    The descriptor's number doesn't identify a socket, because numbers are reused after a close.
    """
    try:
        return os.fstat(descriptor).st_ino
    except OSError:
        return None


def run_and_exit(main: Coroutine[Any, Any, int]) -> NoReturn:
    """Run this coroutine, and exit with its result.

    This uses asyncio's own event loop. uvloop is only slightly faster, and with it a flood of
    traffic delays requests for longer.
    """
    with asyncio.Runner() as runner:
        # Call `force_exit` before the runner closes. Closing waits for the runner's threads, and
        # one of them may be blocked on a database.
        force_exit(runner.run(main))


def force_exit(code: int) -> NoReturn:
    """Exit with this code, even if a thread hangs. Call this at the end of a command.

    A normal exit waits for the threads of thread pools, and one of those threads may be blocked on
    an unresponsive database.
    """
    last = threading.Timer(EXIT_GRACE, os._exit, (code,))
    last.daemon = True
    last.start()
    sys.exit(code)


def force_exit_soon(code: int) -> None:
    """Schedule an exit with this code in `EXIT_GRACE` seconds, and return immediately.

    Use this inside a third-party command, such as `daphne`, that would otherwise exit with 0.
    """
    last = threading.Timer(EXIT_GRACE, os._exit, (code,))
    last.daemon = code == 0
    last.start()


def load_tracebacks() -> None:
    """Import what `traceback` needs on first use, which would fail without a free descriptor.

    The log would then lack the cause of a failure, just when descriptors have run out.
    """
    try:
        int("not a number")
    except ValueError:
        traceback.format_exc()


def freeze() -> None:
    """Exclude all existing objects from garbage collection, since most live as long as the process.

    Call this at the end of startup. A node's imports and data create at least 150,000 objects.
    Under load, each full collection of them would block the event loop and delay every request.
    """
    # Collect first, or the garbage left over from startup would never be freed.
    gc.collect()
    gc.freeze()


def accepted_sockets(wanted: int) -> int:
    """Raise the file descriptor limit to fit `wanted` accepted sockets, and return how many fit.

    If the limit can't be raised far enough, log a warning. Accepted sockets may then use two
    thirds of the limit, but never more than `wanted`.
    """
    needed = wanted + OTHERS
    limit = raise_limit(needed)
    if limit < needed:
        remedy = (
            f"Raise the limit to {needed} with `ulimit -n`, or with LimitNOFILE in a systemd unit."
        )
        _log.warning("few_descriptors", limit=limit, wanted=needed, remedy=remedy)
    return min(wanted, limit - min(OTHERS, limit // 3))


def raise_limit(needed: int = MAX_SOCKETS + OTHERS) -> int:
    """Raise the soft limit on file descriptors to `needed`, as far as the hard limit allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= needed:
        return needed
    raised = needed if hard == resource.RLIM_INFINITY else min(needed, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (raised, hard))
    return raised
