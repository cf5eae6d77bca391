"""Process-wide concerns: the server's stop, forced exit, garbage collection, file descriptors."""

import asyncio
import gc
import os
import resource
import signal
import socket
import sys
import threading
from collections.abc import Callable, Sequence
from functools import partial
from types import FrameType
from typing import Any, Final, NoReturn

from gossip.core.limits import Limits
from gossip.rpc.server import SOCKET
from gossip.runtime.watchers import WATCHERS
from gossip.utils.asgi import Scope
from gossip.utils.log import get_logger
from gossip.utils.streams import STREAMS

EXIT_GRACE: Final = 0.5
"""Seconds that threads have to end by themselves. A whole stop may take five."""
SOCKETS: Final = 3_000
"""Accepted sockets, HTTP and WebSocket: a third each for links, watchers and other clients."""
BACKLOG: Final = 512
"""Connections that the kernel may queue. asyncio accepts them all before the cap closes any, so
they must fit into the spare descriptors."""
OTHERS: Final = Limits().links + WATCHERS + 52
"""Descriptors for links that we dial, for watches between our processes, and for some 30 files."""
LISTENER_POLL: Final = 0.25
"""Seconds between two checks whether the server still listens."""

Handler = Callable[[int, FrameType | None], object]

_log = get_logger()


def on_stop(stop: Callable[[signal.Signals], None]) -> Callable[[], None]:
    """Call `stop` in the running event loop at SIGTERM, SIGINT or SIGHUP, once.

    After that SIGINT kills the process. The others do not: tools that stop a process group may send
    them twice. Returns a function that puts the former handlers back.
    """
    if threading.current_thread() is not threading.main_thread():
        return lambda: None
    loop = asyncio.get_running_loop()
    former = {each: signal.getsignal(each) for each in (signal.SIGTERM, signal.SIGINT)}
    # A closed terminal sends SIGHUP. `nohup` ignores it, and some servers reload at it.
    if signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:
        former[signal.SIGHUP] = signal.SIG_DFL

    def handle(number: int, _frame: FrameType | None) -> None:
        for each in former:
            # Not `SIG_IGN`, which programs that we start would inherit.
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

    The server gets the signal at once, as without us.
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
    """Give a server the stop signal that we held back. It may not know SIGHUP."""
    signal.raise_signal(signal.SIGTERM if number is signal.SIGHUP else number)


class Listener:
    """The socket on which an ASGI server accepts the connections of this process.

    A server closes it before it waits for its open connections, at a stop and when it recycles the
    process. Recycling has no signal, and `lifespan.shutdown` comes only after that wait.
    """

    def __init__(self) -> None:
        self._address: Sequence[Any] | None = None
        self._connected = asyncio.Event()

    def note_connection(self, scope: Scope) -> None:
        """Learn the address from a connection. During the lifespan there may be no socket yet."""
        self._address = scope.get("server")
        self._connected.set()

    async def end_streams_once_closed(self) -> bool:
        """End streams and links once the socket is closed. Returns False if we cannot find it.

        Start it before the server takes connections.
        """
        # A program may run one server after another, each in its own event loop.
        self._connected = asyncio.Event()
        STREAMS.allow()
        await self._connected.wait()
        if not self._address or not (found := _listeners(self._address)):
            return False
        # One that has closed is enough: under `--fd`, uvicorn closes only its copy.
        while all(_inode(each) == inode for each, inode in found.items()):  # noqa: ASYNC110  # no event says so
            await asyncio.sleep(LISTENER_POLL)
        STREAMS.end()
        return True


def _listeners(address: Sequence[Any]) -> dict[int, int | None]:
    """Return the descriptors that listen at this `server` of a scope, each with its inode."""
    try:
        descriptors = [int(name) for name in os.listdir("/dev/fd")]  # noqa: PTH208
    except OSError:
        return {}
    return {each: _inode(each) for each in descriptors if _is_at(_listens_at(each), address)}


def _listens_at(descriptor: int) -> object:
    """Return the address of a listening socket, or None for any other descriptor."""
    try:
        # No event loop has a blocking socket, and the probe could make it non-blocking.
        if os.get_blocking(descriptor):
            return None
        # Not a copy: closing a copy of a database file would release SQLite's locks.
        probe = socket.socket(fileno=descriptor)
        try:
            listens = probe.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
            return probe.getsockname() if listens else None
        finally:
            probe.detach()
    except OSError:
        return None


def _is_at(name: object, address: Sequence[Any]) -> bool:
    """Whether a listening socket with this name accepts the connections to this address."""
    host, port = address
    if isinstance(name, tuple):
        # The socket may listen on all addresses.
        return bool(name[1] == port)
    if not isinstance(name, str) or name.endswith(f"/{SOCKET}"):
        return False
    # gunicorn gives only the first two characters of a path, as host and port. They may fit the
    # node's own socket too, which closes whenever the node fails.
    return name == host or tuple(name[:2]) == (host, port)


def _inode(descriptor: int) -> int | None:
    """Identify what a descriptor refers to. The number of a closed one is soon used again."""
    try:
        return os.fstat(descriptor).st_ino
    except OSError:
        return None


def force_exit(code: int) -> NoReturn:
    """Exit with this code, even if a thread hangs. Call it last in a command.

    Python first joins the threads of its pools, and one of them may wait for a database that hangs.
    """
    last = threading.Timer(EXIT_GRACE, os._exit, (code,))
    last.daemon = True
    last.start()
    sys.exit(code)


def force_exit_soon(code: int) -> None:
    """Make the process exit with this code, from a third-party command that would return 0."""
    last = threading.Timer(EXIT_GRACE, os._exit, (code,))
    last.daemon = code == 0
    last.start()


def freeze() -> None:
    """Exclude all present objects from garbage collection; they live as long as the process.

    Call it once the node is prepared. Imports and state make at least 150,000 objects. Under load,
    each full collection of them would block the event loop, and delay every request.
    """
    # Otherwise the garbage of the start would stay for ever.
    gc.collect()
    gc.freeze()


def accepted_sockets(wanted: int) -> int:
    """Raise the process's limit for this many accepted sockets; return how many it allows.

    They get at least two thirds of the limit. If the limit stays too low, the log has a warning.
    """
    needed = wanted + OTHERS
    limit = raise_limit(needed)
    if limit < needed:
        _log.warning("few_descriptors", limit=limit, wanted=needed, remedy="raise `ulimit -n`")
    return min(wanted, limit - min(OTHERS, limit // 3))


def raise_limit(needed: int = SOCKETS + OTHERS) -> int:
    """Raise the soft limit to `needed`, as far as the hard limit allows; never lower it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= needed:
        return needed
    raised = needed if hard == resource.RLIM_INFINITY else min(needed, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (raised, hard))
    return raised
