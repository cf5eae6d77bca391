"""The signals that stop a node in order."""

import asyncio
import signal
import threading
from collections.abc import Callable
from functools import partial
from types import FrameType

Handler = Callable[[int, FrameType | None], object]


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
