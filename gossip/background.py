"""Runs a project's background jobs alongside its node, for as long as the process is serving."""

import asyncio
import inspect
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack, suppress
from time import monotonic
from typing import Any, Final

from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.db import connections

from gossip.core.errors import GossipError
from gossip.logs.logger import get_logger
from gossip.runtime.tasks import Tasks

Job = Callable[[], Coroutine[Any, Any, None]]

FIRST_PAUSE: Final = 1.0
"""Seconds to wait before restarting a failed job.

The delay doubles with each failure, up to `MAX_PAUSE`. It returns to this value if the job ran
for longer than `MAX_PAUSE` before it failed.
"""
MAX_PAUSE: Final = 60.0

_jobs: Final[list[Job]] = []
_log = get_logger()


def run_in_background[J: Job](job: J) -> J:
    """Register a coroutine function to run in the background while the node is running.

    Use this decorator in a module that is imported at startup, for example from `AppConfig.ready`.
    The job runs in every ASGI process that serves the project, and in `manage.py rungossip`. It
    doesn't run in WSGI processes, with `--offline`, or in a standalone node's `--no-web` process.

    The job starts when the process begins to serve requests, and is cancelled before the node
    stops. The node is normally running when the job starts. However, the job also starts if a
    site's node has failed to start or no worker was found, so calls to `gossip.services` can raise
    `NoEngine` or `Unavailable`.

    If the job raises an exception, `job_failed` is logged and the job is restarted after a delay
    that doubles from 1 second up to 60 seconds. A job that returns isn't restarted.

    Broken database connections are closed before a restart, so the job recovers after the database
    has restarted. If your job catches database errors itself, call
    `await sync_to_async(django.db.close_old_connections)()` before it tries again.

    Args:
        job: An `async def` function that takes no arguments.

    Returns:
        The same function.

    Raises:
        TypeError: If `job` isn't a coroutine function.

    Examples:
        Publish this machine's load every ten seconds::

            @run_in_background
            async def report_load():
                while True:
                    await services.aset(f"load/{gethostname()}", getloadavg()[0], ttl=30)
                    await asyncio.sleep(10)
    """
    if not inspect.iscoroutinefunction(job):
        raise TypeError(
            f"{job!r} must be a coroutine function, so that the node can cancel it at shutdown."
            " Define it with `async def`, and run blocking code with sync_to_async()."
        )
    _jobs.append(job)
    return job


def start(tasks: Tasks) -> None:
    """Start all registered jobs. The node's runner calls this when the process starts serving."""
    # Signals get a separate thread, because each signal closes that thread's old database
    # connections, and a project's job may still be reading from its connection.
    signals = [job for job in _jobs if job.__module__ == "gossip.signals"]
    for jobs in signals, [job for job in _jobs if job not in signals]:
        tasks.start(_start_with_own_thread(tasks, jobs))


async def _start_with_own_thread(tasks: Tasks, jobs: list[Job]) -> None:
    # Give the jobs their own thread for `sync_to_async` calls, so that those don't queue behind
    # synchronous consumers. The context is never exited, because exiting waits for that thread, and
    # a signal receiver may be stuck in it.
    await AsyncExitStack().enter_async_context(ThreadSensitiveContext())
    for job in jobs:
        tasks.start(keep_running(job))


def _is_cancelled() -> bool:
    """Return True if the current task was cancelled, rather than a task that it was awaiting."""
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0


def _close_broken_connections() -> None:
    """Close the jobs' broken database connections, as Django does after a request.

    `close_old_connections` would also close healthy ones, which other jobs may be reading from.
    """
    for connection in connections.all(initialized_only=True):
        if connection.connection is not None and not connection.is_usable():
            connection.close()


async def keep_running(job: Job) -> None:
    """Run a job until it returns; log each failure, and start it again after a pause."""
    name = getattr(job, "__qualname__", repr(job))
    pause = FIRST_PAUSE
    while True:
        began = monotonic()
        try:
            await job()
        except asyncio.CancelledError:
            if _is_cancelled():
                raise
            _log.warning(
                "job_failed",
                job=name,
                detail="A task that the job was awaiting was cancelled. If"
                " that is expected, catch the CancelledError in the job.",
            )
        except GossipError as error:
            _log.warning("job_failed", job=name, detail=str(error))
        except Exception as error:  # noqa: BLE001  # a project's job can raise anything
            _log.error("job_failed", job=name, exc_info=error)
        else:
            return
        if monotonic() - began > MAX_PAUSE:
            pause = FIRST_PAUSE
        # Restart the job even if this fails, or if another job is blocking the shared thread.
        with suppress(Exception):
            await asyncio.wait_for(sync_to_async(_close_broken_connections)(), pause)
        await asyncio.sleep(pause)
        pause = min(2 * pause, MAX_PAUSE)
