"""Process-wide concerns: stop signals, forced exit, garbage collection and file descriptors."""

import asyncio
import gc
import os
import resource
import signal
import sys
import threading
from collections.abc import Callable
from functools import partial
from types import FrameType
from typing import Final, NoReturn

from gossip.core.limits import Limits
from gossip.runtime.watchers import WATCHERS
from gossip.utils.log import get_logger

EXIT_GRACE: Final = 0.5
"""Seconds that threads have to end by themselves, of the five for a whole stop."""
SOCKETS: Final = 3_000
"""Accepted sockets, HTTP and WebSocket: a third each for links, watchers and other clients."""
BACKLOG: Final = 512
"""Connections that the kernel may queue. asyncio accepts them all before the cap closes any, so
they must fit into the spare descriptors."""
OTHERS: Final = Limits().links + WATCHERS + 52
"""Descriptors for links that we dial, for watches between our processes, and for some 30 files."""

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
