"""Tells the operator that the node is starting, that it is ready, and how healthy it is.

Only the `ready` event and the warning about `HOST` go to every log. The rest is written only to a
terminal, because a program reads the same facts from other events and from the health check.
"""

import asyncio
import logging
import socket
from contextlib import suppress
from threading import Thread
from typing import Final

from gossip.conf import NodeSettings
from gossip.conf.loading import host_warning
from gossip.core.health import Problem, kind_of
from gossip.core.stats import Overview
from gossip.host.launch import Role, launch
from gossip.runtime.console import ConsoleHandler, console
from gossip.runtime.engine import Engine
from gossip.runtime.tasks import Tasks
from gossip.utils.explanations import explain_reason
from gossip.utils.log import get_logger
from gossip.version import __version__

READY_POLL: Final = 0.05
"""Seconds between two checks of whether a starting node is ready."""
HEALTH_POLL: Final = 2.0
"""Seconds between two checks for new health problems, if the log goes to a terminal."""
_NOT_SHOWN: Final = {Problem.STARTING, Problem.STOPPING, Problem.OFFLINE}
"""The health reasons that describe what the operator has asked for."""
_DETAILS_LOGGED: Final = {
    Problem.BOOTSTRAP,
    Problem.CLOCK,
    Problem.IDENTITY,
    Problem.JOURNAL,
    Problem.REFUSED,
    Problem.SHARED_URL,
}
"""The health reasons whose details aren't repeated, because an event has just given them."""

_log = get_logger()


def announce_start(settings: NodeSettings, role: Role) -> None:
    """Check `HOST` in the background, and write the startup lines if the log is a terminal."""
    # Daphne doesn't listen on `HOST` if it was given a Unix socket or another endpoint.
    if role.has_port and (role is not Role.WEB or launch().address):
        # Use a daemon thread, so that a slow name server delays neither the start nor the exit.
        Thread(target=_check_host, args=(settings,), daemon=True).start()
    if (terminal := console()) is None:
        return
    terminal.show_plain(f"Starting gossipnode {__version__}. Press Ctrl-C to stop it.")
    terminal.show_plain(f"Data directory: {settings.offline or settings.data_dir}")
    # In the other roles that have a port, the `listening` event gives the exact address.
    if role is Role.SIBLING:
        terminal.show_plain(f"Status page: {settings.public_url}/")


def _check_host(settings: NodeSettings) -> None:
    # The server itself reports a name that can't be resolved.
    with suppress(OSError, UnicodeError):
        address = settings.host if ":" in settings.host else socket.gethostbyname(settings.host)
        if warning := host_warning(settings, address):
            _log.warning("settings", detail=warning)


def follow(engine: Engine, settings: NodeSettings, tasks: Tasks) -> None:
    """Start the tasks that report on an engine that has just begun to run."""
    tasks.start(_log_when_ready(engine, settings))
    if (terminal := console()) is not None:
        tasks.start(_show_problems(engine, terminal))


async def _log_when_ready(engine: Engine, settings: NodeSettings) -> None:
    while not engine.ready:  # noqa: ASYNC110  # no event to wait for
        await asyncio.sleep(READY_POLL)
    overview = await engine.interface.overview()
    detail = _describe_cluster(overview, settings)
    _log.info("ready", version=__version__, detail=detail)


def _describe_cluster(overview: Overview, settings: NodeSettings) -> str:
    if settings.offline:
        return "This node serves a read-only copy of the data, and doesn't join a cluster."
    if overview.active:
        others = "1 other member" if overview.active == 1 else f"{overview.active:,} other members"
        return f"This node joined a cluster with {others}."
    if overview.listed or overview.lost or overview.absent:
        return "This node belongs to a cluster, but no other member is reachable."
    return "This node started a cluster, and is its only member."


async def _show_problems(engine: Engine, terminal: ConsoleHandler) -> None:
    """Show each health problem with its remedy when it appears, and say when it is resolved."""
    shown: set[str] = set()
    while True:
        await asyncio.sleep(HEALTH_POLL)
        problems = (await engine.interface.overview()).problems
        current = problems.keys() - _NOT_SHOWN
        for kind in sorted(shown - current):
            terminal.show(logging.INFO, f"Resolved: {explain_reason(kind).title}.")
        for kind in sorted(current - shown):
            # It is normal for a new node to catch up.
            level = logging.INFO if kind == Problem.CATCHING_UP else logging.WARNING
            text, advice = _describe_problem(problems[kind]), explain_reason(kind).advice
            terminal.show(level, text, f"health: {kind}", advice)
        shown = current


def _describe_problem(reason: str) -> str:
    title = explain_reason(reason).title
    detail = "" if kind_of(reason) in _DETAILS_LOGGED else reason.partition(":")[2].strip()
    if not detail:
        return f"{title}."
    # The details are either full sentences or a list, such as the names of lost members.
    return f"{title}. {detail}" if detail.endswith(".") else f"{title}: {detail}"
