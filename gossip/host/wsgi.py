"""Signals in processes without an event loop: those of a WSGI server or of a task queue.

Such a process runs no node and no jobs. It is a client of `manage.py rungossip`, and sends the
signals in a thread. That thread starts with the first request, because an application cannot know
at its import whether the server will fork it, and no thread survives a fork.
"""

import asyncio
import inspect
import os
from collections.abc import Iterable
from functools import partial
from threading import Event, Thread
from typing import Final
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from asgiref.sync import ThreadSensitiveContext, iscoroutinefunction

from gossip import background, signals
from gossip.runtime import registry
from gossip.utils.circumstances import can_have_threads, is_tested
from gossip.utils.log import get_logger

START_WITHIN: Final = 2.0
"""Seconds that first requests wait for the signals to begin. Celery gives a new process four."""

_log = get_logger()


def is_wsgi(application: object) -> bool:
    """Whether this takes the two arguments of WSGI. A signature like `*args` counts as ASGI."""
    if not callable(application) or iscoroutinefunction(application):
        return False
    try:
        parameters = inspect.signature(application).parameters.values()
    except ValueError:
        return False
    positional = (it for it in parameters if it.kind <= it.POSITIONAL_OR_KEYWORD)
    return sum(it.default is it.empty for it in positional) == 2


def embed(site: WSGIApplication) -> WSGIApplication:
    """Return the site's application, extended by signals in each process that serves it."""

    def application(environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        start_signals()
        return site(environ, start_response)

    return application


def start_signals() -> None:
    """See `gossip.start_signals`."""
    pid = os.getpid()
    if (sender := _senders.get(pid)) is None:
        # A process with a node of its own sends them already.
        if is_tested() or registry.has_own_node():
            return
        new = _Sender()
        # Atomic: of several first requests, one starts the thread.
        if (sender := _senders.setdefault(pid, new)) is new:
            sender.start()
    sender.wait_begun()


class _Sender:
    """Sends the signals of this process until it ends."""

    def __init__(self) -> None:
        self._used_before = registry.was_used()
        """Whether the process used the node before its signals began, as at an import under
        `--preload`. That may have been days before this process was forked."""
        self._admitted = Event()
        """Set once requests are admitted. From then on the site may cache what it reads."""
        self._beginning = {"changes", "messages"}

    def wait_begun(self) -> None:
        if not self._admitted.wait(START_WITHIN):
            self._admitted.set()

    def start(self) -> None:
        if can_have_threads():
            Thread(
                target=asyncio.run, args=[self._send()], name="gossip signals", daemon=True
            ).start()
        else:
            detail = "they need a thread: not under gevent, and not in the master of uWSGI"
            _log.error("signals_unsupported", detail=detail)
            self._admitted.set()

    async def _send(self) -> None:
        jobs = (
            _warn_without_node,
            partial(signals.send_changes, partial(self._note_begun, "changes"), self._has_read),
            partial(signals.send_messages, partial(self._note_begun, "messages")),
        )
        # A thread of their own for receivers: the one that asgiref shares is dead after a fork.
        async with ThreadSensitiveContext():
            await asyncio.gather(*(background.keep_running(_until_exit(job)) for job in jobs))

    def _has_read(self) -> bool:
        return self._used_before or self._admitted.is_set()

    def _note_begun(self, name: str) -> None:
        self._beginning.discard(name)
        if not self._beginning:
            self._admitted.set()


_senders: Final[dict[int, _Sender]] = {}
"""By process id, because servers written in C may fork without Python's hooks."""


async def _warn_without_node() -> None:
    # In development, `writer()` starts the node.
    node = registry.running() or registry.fallback().writer()
    if node is None or not node.port.ready:
        detail = "signals begin once `manage.py rungossip` is ready, with the same settings"
        _log.warning("node_missing", detail=detail)


def _until_exit(job: background.Job) -> background.Job:
    """Let a job end quietly when the process exits, of which WSGI gives no notice."""

    async def send_signals() -> None:
        try:
            await job()
        except RuntimeError as error:
            # At exit, thread pools refuse work with a plain `RuntimeError`: only its text tells.
            if "shutdown" not in str(error):
                raise

    return send_signals
