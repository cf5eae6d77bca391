"""The ASGI application of a standalone node, which handles HTTP, WebSockets and the lifespan."""

import asyncio
import dataclasses
import signal
from typing import Final

from django.conf import settings
from django.core.checks import run_checks

from gossip.conf.parsers import in_header
from gossip.core.errors import GossipError
from gossip.host import process
from gossip.host.launch import Role, launch
from gossip.host.runner import Runner, run_command
from gossip.logs.logger import get_logger
from gossip.logs.stderr import unblocked
from gossip.routing import websocket_application
from gossip.runtime import registry
from gossip.runtime.tasks import cancel
from gossip.texts.http_errors import error_json
from gossip.utils import sse
from gossip.utils.asgi import Application, Message, Receive, Scope, Send
from gossip.utils.open_streams import IN_REQUEST

_NOT_STARTED: Final = (
    "This server does not start the node: use `manage.py rungossip`, the `daphne` command, or a"
    " server with ASGI lifespan, such as uvicorn"
)

_log = get_logger()


class NodeApplication:
    """The ASGI application that runs a standalone node under any ASGI server.

    If the server neither supports the ASGI lifespan nor starts the node in another way, requests
    use the node that another process runs. If no process runs the node, HTTP requests receive an
    explanation, normally with status 503.
    """

    def __init__(self, http: Application, websocket: Application | None = None) -> None:
        """Wrap the project's HTTP and WebSocket applications.

        `websocket` handles WebSocket connections to paths that the node doesn't serve itself.
        """
        self._http = http
        self._websocket = websocket_application(websocket, standalone=True)
        self._starting: asyncio.Event | None = None
        self._listener = process.Listener()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one HTTP request, one WebSocket, or the lifespan events."""
        if self._starting is not None:
            # Daphne accepts connections before the node has started, so make requests wait.
            await self._starting.wait()
        scope = _with_path(scope)
        if scope["type"] == "lifespan":
            await _lifespan(receive, send, self._listener)
            return
        self._listener.note_connection(scope)
        IN_REQUEST.set(True)
        if scope["type"] == "websocket":
            await self._websocket(scope, receive, send)
        elif registry.has_own_node() or registry.running() is not None:
            await self._http(scope, receive, _closing(scope, send) if registry.draining() else send)
        else:
            await _send_not_started(scope, send)

    async def run_until(self, ending: asyncio.Event) -> int:
        """Run the node until it fails, a stop signal arrives or `ending` is set.

        Returns the exit code. This is for Daphne, which doesn't support the ASGI lifespan protocol.
        """
        log_warnings()
        runner = Runner(settings.GOSSIP, Role.WEB)
        self._starting = runner.started

        async def admit_requests() -> None:
            await runner.started.wait()
            self._starting = None
            node = settings.GOSSIP
            # If Daphne listens on a Unix socket or a custom endpoint, we have no host and port to
            # build a URL from, so log the configured public URL.
            is_tcp = bool(launch().address)
            url = f"http://{in_header(node.host)}:{node.port}" if is_tcp else node.public_url
            _log.info("listening", url=url, data_dir=str(node.data_dir))

        # Stop the node if Twisted's reactor stops first, which happens if Daphne can't listen.
        ended = asyncio.create_task(ending.wait())
        ended.add_done_callback(lambda _: runner.stop())
        admitting = asyncio.create_task(admit_requests())
        try:
            # `run_command` replaces Twisted's signal handlers, so that the node can leave the
            # cluster before Daphne closes the sockets.
            return await run_command(runner)
        finally:
            await cancel(ended, admitting)


def log_warnings() -> None:
    """Log the warnings about the node's settings.

    Call this under a server that doesn't run Django's system checks.
    """
    for warning in settings.GOSSIP.warnings:
        _log.warning("settings", detail=warning)
    for message in run_checks(tags=["gossip_project"]):
        if not message.is_silenced():
            _log.warning("settings", detail=f"{message.msg} {message.hint}")


async def _lifespan(receive: Receive, send: Send, listener: process.Listener) -> None:
    await receive()
    log_warnings()
    knows_host = "host" in settings.GOSSIP.given
    settings.GOSSIP = dataclasses.replace(settings.GOSSIP, knows_host=knows_host)
    runner = Runner(settings.GOSSIP, Role.SIBLING)
    running = asyncio.create_task(runner.run())
    starting = asyncio.create_task(runner.started.wait())
    await asyncio.wait((running, starting), return_when=asyncio.FIRST_COMPLETED)
    if not runner.started.is_set():
        starting.cancel()
        # Report every failure, including unexpected exceptions. Without this message, the server
        # might keep running without a node.
        await send({"type": "lifespan.startup.failed", "message": _failure(running)})
        return
    await send({"type": "lifespan.startup.complete"})
    await _stop_before_the_server(runner, running, asyncio.ensure_future(receive()), listener)
    await send({"type": "lifespan.shutdown.complete"})


async def _stop_before_the_server(
    runner: Runner,
    running: asyncio.Task[None],
    shutdown: asyncio.Future[Message],
    listener: process.Listener,
) -> None:
    """On a stop signal, stop the node first and then the server. Return at `lifespan.shutdown`.

    The node can't wait for `lifespan.shutdown` to stop. Servers close every connection before they
    send that event, so the peers wouldn't receive the node's `leave` message.
    """
    caught = signal.SIGTERM

    def stop(number: signal.Signals) -> None:
        nonlocal caught
        caught = number
        # Stop watching the listening socket. gunicorn also sees the signal and closes that socket,
        # but the connections to peers must stay open until the node has sent `leave`.
        recycling.cancel()
        runner.stop(drain=True)

    recycling = asyncio.create_task(listener.end_streams_once_closed())
    restore = process.on_stop(stop)
    shutdown.add_done_callback(lambda _: runner.stop())
    await asyncio.wait((running,))
    restore()
    await cancel(recycling)
    if line := _failure(running):
        unblocked().write(f"{line}\n")
    if not shutdown.done():
        process.forward_signal(caught)
    await shutdown


def _failure(running: asyncio.Task[None]) -> str:
    """Return the error message for a finished runner task, or "" if it stopped normally."""
    if (error := running.exception()) is None:
        return ""
    if not isinstance(error, GossipError):
        _log.error("node_failed", exc_info=error)
    return f"gossipnode: {error}"


def _with_path(scope: Scope) -> Scope:
    """If the request target is a full URL, split it into the path and the `Host` header.

    Clients normally send this absolute form only to proxies. Every server must accept it (RFC 9112,
    section 3.2.2), but some ASGI servers leave that to the application.
    """
    scheme, is_url, rest = scope.get("path", "").partition("://")
    if not is_url or scheme.lower() not in {"http", "https", "ws", "wss"}:
        return scope
    host, _, path = rest.partition("/")
    headers = [header for header in scope["headers"] if header[0] != b"host"]
    rewritten = {
        **scope,
        "path": f"/{path}",
        "headers": [(b"host", host.encode("latin-1", "replace")), *headers],
    }
    if raw := scope.get("raw_path"):
        rewritten["raw_path"] = b"/" + raw.partition(b"://")[2].partition(b"/")[2]
    return rewritten


def _closing(scope: Scope, send: Send) -> Send:
    """Wrap `send` to add a `Connection: close` header to HTTP/1.1 responses.

    The node is about to stop, so the client should open a new connection for its next request.
    """

    async def closing(message: Message) -> None:
        if message["type"] == "http.response.start" and scope["http_version"] == "1.1":
            headers = [*message.get("headers", ()), (b"connection", b"close")]
            message = {**message, "headers": headers}
        await send(message)

    return closing


async def _send_not_started(scope: Scope, send: Send) -> None:
    given = {name: value.decode("latin-1") for name, value in scope["headers"]}
    if sse.is_event_source(scope["method"], scope["path"], given.get(b"accept", "")):
        status, headers, body = 200, dict(sse.HEADERS), sse.retry_stream(_NOT_STARTED)
    else:
        status, headers = 503, {"Content-Type": "application/json"}
        body = error_json(status, _NOT_STARTED)
    headers["Content-Length"] = str(len(body))
    if (origin := given.get(b"origin", "")) in settings.GOSSIP.cors_origins:
        headers |= {"Access-Control-Allow-Origin": origin, "Vary": "Origin"}
    encoded = [(name.lower().encode(), value.encode("latin-1")) for name, value in headers.items()]
    await send({"type": "http.response.start", "status": status, "headers": encoded})
    await send({"type": "http.response.body", "body": body})
