"""Tells the operator that the node is starting, that it is ready, and how healthy it is.

Only the `ready` event and the warning about `HOST` go to every log. The rest is written only to a
terminal, because a program reads the same facts from other events and from the health check.
"""

import asyncio
import logging
import socket
from collections import deque
from contextlib import suppress
from threading import Thread
from typing import Final

from gossip.conf import NodeSettings
from gossip.conf.mistakes import host_warning
from gossip.core.health import Problem, kind_of
from gossip.core.stats import Overview
from gossip.host.launch import Role, launch
from gossip.logs.console import ConsoleHandler, console
from gossip.logs.logger import get_logger
from gossip.runtime.engine import Engine
from gossip.runtime.tasks import Tasks
from gossip.texts.health_advice import explain_reason
from gossip.version import __version__

READY_POLL: Final = 0.05
"""Seconds between two checks of whether a starting node is ready."""
HEALTH_POLL: Final = 1.0
"""Seconds between two checks for new health problems, if the log goes to a terminal."""
_NOT_SHOWN: Final = {Problem.STARTING, Problem.STOPPING, Problem.OFFLINE, Problem.REDIS}
"""The health reasons that the operator has asked for, or that events always report."""
_UNJOINED: Final = {Problem.BOOTSTRAP, Problem.REFUSED}
_JOINING: Final = {*_UNJOINED, Problem.CATCHING_UP, Problem.PROVISIONAL, Problem.BEHIND}
"""The stages of one trouble, which is resolved only when none of them is left."""
_WHY_UNJOINED: Final = {"bootstrap_silent", "not_admitted", "id_taken", "peer_suspected"}
_EVENTS: Final[dict[str, tuple[set[str], set[str]]]] = {
    **dict.fromkeys(_JOINING, (set(), {"ready"})),
    **dict.fromkeys(_UNJOINED, (_WHY_UNJOINED, {"ready", "peer_joined"})),
    Problem.ADMISSION_FILES: (set(), {"rules_changed"}),
    Problem.CERTIFICATE: ({"tls_problem"}, {"tls_reloaded"}),
    Problem.CLOCK: ({"clock_differs"}, set()),
    Problem.DAMAGED: ({"row_damaged"}, set()),
    Problem.FETCH: ({"fetch_failed"}, set()),
    Problem.IDENTITY: ({"id_taken"}, set()),
    Problem.JOURNAL: ({"journal_failing"}, {"journal_recovered"}),
    Problem.LOST: ({"peer_removed"}, {"peer_joined", "peer_left"}),
    Problem.SETTINGS: ({"settings_differ"}, set()),
    Problem.SHARED_URL: ({"shared_url"}, set()),
    Problem.STANDBY: ({"standby_lost"}, {"standby_found"}),
    Problem.TOKENS_FILE: (set(), {"tokens_changed"}),
}
"""Maps a health problem to the events that can report its beginning, and those for its end."""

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
    """Say when a health problem begins and ends, unless an event has just said so."""
    known: set[str] = set()
    before: set[str] = set()
    events = deque[set[str]](maxlen=3)
    while True:
        await asyncio.sleep(HEALTH_POLL)
        problems = (await engine.interface.overview()).problems
        events.append(terminal.shown)
        terminal.shown, recent = set(), set().union(*events)
        # Wait for two polls to agree, because an event can come just after its problem.
        now = problems.keys() - _NOT_SHOWN
        current, before = (now & before) | (known & (now | before)), now
        if current & _JOINING:
            current |= known & _JOINING
        for kind in sorted(current - known):
            has_cause = bool(_UNJOINED & (known if kind in _UNJOINED else current))
            if not recent & _EVENTS.get(kind, (set(),))[0]:
                _show_problem(terminal, problems[kind], has_cause=has_cause)
        for kind in sorted(known - current):
            is_repeat = kind in _JOINING and kind != min(known & _JOINING)
            if not (is_repeat or recent & _EVENTS.get(kind, (set(), set()))[1]):
                terminal.show(logging.INFO, f"Resolved: {explain_reason(kind).title}.")
        known = current


def _show_problem(terminal: ConsoleHandler, reason: str, *, has_cause: bool) -> None:
    """Show a health problem. `has_cause` means that the user knows why the node can't join."""
    kind, about, text = kind_of(reason), explain_reason(reason), reason.partition(":")[2].strip()
    if has_cause and kind in {*_UNJOINED, Problem.CATCHING_UP}:
        return
    # Details in full sentences include the remedy. The others are a list, such as of members.
    if not text.endswith("."):
        text = f"{about.title}{text and ': '}{text}. {about.advice}"
    is_normal = kind == Problem.CATCHING_UP or (has_cause and kind == Problem.PROVISIONAL)
    terminal.show(logging.INFO if is_normal else logging.WARNING, text, f"health: {kind}")
