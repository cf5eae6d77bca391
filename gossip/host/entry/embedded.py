"""Implements `gossip.embed` for ASGI, which runs a node inside a site's own server processes.

The site keeps its server, and receives its requests, WebSockets and lifespan events unchanged. The
site's startup code waits up to `START_TIMEOUT` seconds for the node, and the node stops after the
site's shutdown code, so that both can use the node.
"""

import asyncio
import signal
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Final

from django.apps import apps
from django.conf import settings

from gossip.core.errors import GossipError, StartRefused
from gossip.host import process
from gossip.host.entry import daphne_command
from gossip.host.entry.application import log_warnings
from gossip.host.launch import Role, launch
from gossip.host.runner import Runner
from gossip.logs.logger import get_logger
from gossip.logs.stderr import unblocked
from gossip.routing import websocket_application
from gossip.runtime import registry
from gossip.runtime.tasks import cancel
from gossip.utils.asgi import Application, Message, Receive, Scope, Send
from gossip.utils.open_streams import IN_REQUEST, STREAMS
from gossip.utils.process_detection import is_tested

START_TIMEOUT: Final = 20.0
"""Seconds that a site waits for its node to start, in case the node's database hangs.

This is less than gunicorn's timeout of 30 seconds.
"""

_NO_LIFESPAN: Final = (
    "The server didn't send an ASGI lifespan event to `gossip.embed`, so this process doesn't run"
    " a node or receive its signals. Remove `--lifespan off` from the server's command, or start"
    " Granian with `--interface asgi`."
)

_log = get_logger()


def embed(site: Application) -> Application:
    """Wrap the site's application so that it also runs a node and accepts peer connections."""
    application = EmbeddedApplication(site)
    command = launch().command
    developing = command == "runserver" and apps.is_installed("daphne")
    if not (developing or is_tested()):
        # Under `runserver`, the system checks have already shown these warnings.
        log_warnings()
    if developing or command == "daphne":
        application.expects_lifespan = False
        daphne_command.with_reactor(application.run_until)
    return application


class EmbeddedApplication:
    """The ASGI application of a site with a node."""

    def __init__(self, site: Application) -> None:
        self._site = site
        self._websocket = websocket_application(site)
        self._starting: asyncio.Event | None = None
        self._listener = process.Listener()
        self.expects_lifespan = True
        """Whether to warn if a request arrives before the lifespan event that starts the node."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one HTTP request, one WebSocket, or the lifespan events."""
        if self._starting is not None:
            # Daphne accepts connections before the node has started, so make requests wait.
            await self._starting.wait()
        if scope["type"] != "lifespan":
            self._listener.note_connection(scope)
            if self.expects_lifespan and not is_tested():
                _log.warning("no_lifespan", detail=_NO_LIFESPAN)
        self.expects_lifespan = False
        if scope["type"] == "websocket":
            await self._websocket(scope, receive, send)
        elif scope["type"] == "lifespan" and not is_tested():
            await self._lifespan(scope, receive, send)
        else:
            IN_REQUEST.set(scope["type"] == "http")
            await self._site(scope, receive, send)

    async def run_until(self, ending: asyncio.Event) -> int:
        """Run the node under Daphne, which has no lifespan, and return the exit code."""
        try:
            async with self._node(ending):
                await ending.wait()
        except StartRefused as error:
            unblocked().write(f"gossipnode: {error}\n")
            return 1
        return 0

    async def _lifespan(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Start the node before the site's startup, and stop it after the site's shutdown.

        If the site doesn't handle a lifespan event, respond to the server on the site's behalf.
        """
        startup, phase = await receive(), "new"

        async def receiving() -> Message:
            nonlocal phase
            message = startup if phase == "new" else await receive()
            phase = message["type"]
            return message

        async def sending(message: Message) -> None:
            nonlocal phase
            if message["type"] == "lifespan.startup.complete":
                phase = "serving"
            else:
                # Stop the node first, because the server may exit as soon as it receives this
                # message.
                await held.aclose()
                phase = "over"
            await send(message)

        async with AsyncExitStack() as held:
            try:
                await held.enter_async_context(self._node())
            except StartRefused as error:
                await send({"type": "lifespan.startup.failed", "message": f"gossipnode: {error}"})
                return
            try:
                await self._site(scope, receiving, sending)
            except Exception:
                # Re-raise the error if the site's startup is already over. Otherwise, continue
                # without the site's lifespan, as ASGI requires of a server.
                if phase not in {"new", "lifespan.startup"}:
                    raise
                if phase != "new":
                    # The site read the startup event, so it does support the lifespan and this is a
                    # real error. Log it, because the server won't see it.
                    _log.exception("site_startup_failed")
            if phase in {"new", "lifespan.startup"}:
                await sending({"type": "lifespan.startup.complete"})
            if phase == "serving":
                await receiving()
            if phase != "over":
                await sending({"type": "lifespan.shutdown.complete"})

    @asynccontextmanager
    async def _node(self, ending: asyncio.Event | None = None) -> AsyncIterator[None]:
        """Run the node during the block. Setting `ending` stops the wait for a slow startup.

        Raises `StartRefused` if the server must not start. Requests then keep waiting.
        """
        runner = Runner(settings.GOSSIP, Role.IN_SITE)
        self._starting = starting = asyncio.Event()
        running = asyncio.create_task(runner.run())
        waits = [asyncio.create_task(each.wait()) for each in (runner.started, ending) if each]
        detecting = []
        if ending is None:
            # Servers other than Daphne wait for open requests when they stop, so we have to end
            # streams ourselves. Daphne cancels its requests.
            detecting.append(asyncio.create_task(_end_streams_at_stop(self._listener)))
        try:
            ends = (running, *waits)
            await asyncio.wait(ends, timeout=START_TIMEOUT, return_when=asyncio.FIRST_COMPLETED)
            if running.done():
                running.result()
            running.add_done_callback(_log_failure)
            self._starting = None
            starting.set()
            if settings.GOSSIP.drain_time:
                _drain_before_the_server_stops(settings.GOSSIP.drain_time / 1000)
            yield
        finally:
            runner.stop()
            await cancel(*detecting, *waits)
            with suppress(GossipError):
                await running


def _log_failure(running: asyncio.Task[None]) -> None:
    if not running.cancelled() and isinstance(error := running.exception(), GossipError):
        _log.error("node_failed", detail=str(error))


async def _end_streams_at_stop(listener: process.Listener) -> None:
    """End streams and peer connections when the server starts waiting for connections to close."""
    found = await listener.end_streams_once_closed()
    if not found and not settings.GOSSIP.drain_time:
        # The listening socket wasn't found, so end the streams on a stop signal instead. This won't
        # help if the server replaces this process without sending a signal.
        #
        # If `GOSSIP_DRAIN_TIME` is set, `_drain_before_the_server_stops` handles the signal and
        # ends the streams.
        process.chain_stop_handler(STREAMS.end)


def _drain_before_the_server_stops(seconds: float) -> None:
    """Delay a stop signal for `GOSSIP_DRAIN_TIME`, while `/readyz` returns 503."""
    draining: list[asyncio.Task[None]] = []

    async def drain(number: signal.Signals) -> None:
        await registry.drain(seconds)
        STREAMS.end()
        restore()
        process.forward_signal(number)

    restore = process.on_stop(lambda number: draining.append(asyncio.create_task(drain(number))))
