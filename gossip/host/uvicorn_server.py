"""The server of `rungossip`: uvicorn, with httptools."""

import asyncio
import errno
import logging
import os
import socket
from collections.abc import AsyncIterator, Coroutine
from contextlib import AbstractContextManager, asynccontextmanager, nullcontext
from functools import partial
from typing import Any, Final, NoReturn

import uvicorn

from gossip.conf import NodeSettings
from gossip.core.errors import ConfigurationError, GossipError
from gossip.host.descriptors import BACKLOG, SOCKETS, accepted_sockets
from gossip.host.ending import force_exit
from gossip.host.sockets import Sockets
from gossip.host.uvicorn_guard import RequestGuard
from gossip.host.uvicorn_protocols import HttpProtocol, WebSocketProtocol
from gossip.runtime.tasks import report_failure
from gossip.runtime.websocket import PING_INTERVAL, PING_TIMEOUT, message_limit
from gossip.transport.tls import server_context
from gossip.utils.asgi import Application
from gossip.utils.log import get_logger

IDLE_TIMEOUT: Final = 620
"""Seconds between two requests. Proxies keep a connection for up to 600, and a request that arrives
while we close is lost."""
STALLED: Final = 60
"""Seconds after which the kernel drops a client that reads nothing. Only Linux can."""
CLOSE_WITHIN: Final = 0.5
"""Seconds to answer pending requests once the node has stopped."""

_log = get_logger()


def run(main: Coroutine[Any, Any, int]) -> NoReturn:
    """Run this coroutine, and exit with its result.

    The loop is asyncio's own. uvloop saves little, and lets floods delay requests longer.
    """
    with asyncio.Runner() as runner:
        # Before the runner closes: it joins its threads, and one may wait for a database.
        force_exit(runner.run(main))


@asynccontextmanager
async def serve(application: Application, settings: NodeSettings) -> AsyncIterator[None]:
    """Serve on `HOST` and `PORT` during this block. Raises `ConfigurationError`."""
    logging.getLogger("uvicorn.error").addFilter(_is_a_defect)
    server = _Server(_config(application, settings))
    listening = _listen(settings.host, settings.port)
    address = _in_url(*listening.getsockname()[:2])
    serving = asyncio.create_task(server.serve([listening]))
    serving.add_done_callback(report_failure)
    _log.info("listening", address=address)
    try:
        yield
    finally:
        server.stopping.set()
        await asyncio.wait([serving], timeout=CLOSE_WITHIN)
        serving.cancel()


def _config(application: Application, settings: NodeSettings) -> uvicorn.Config:
    certificate = settings.tls_cert_file
    tls = server_context(certificate, settings.tls_key_file) if certificate else None
    http: Any = partial(HttpProtocol, Sockets(accepted_sockets(SOCKETS)), tls)
    return uvicorn.Config(
        RequestGuard(application),
        http=http,
        backlog=BACKLOG,
        timeout_keep_alive=IDLE_TIMEOUT,
        ws=WebSocketProtocol,
        ws_max_size=message_limit(settings.admission),
        ws_ping_interval=PING_INTERVAL,
        ws_ping_timeout=PING_TIMEOUT,
        ws_per_message_deflate=False,
        lifespan="off",
        # The node reads the headers of proxies itself, and must see who really connected.
        proxy_headers=False,
        # Otherwise uvicorn reads `WEB_CONCURRENCY`.
        workers=1,
        log_config=None,
        log_level=logging.ERROR,
        access_log=False,
    )


class _Server(uvicorn.Server):
    def __init__(self, config: uvicorn.Config) -> None:
        super().__init__(config)
        self.stopping = asyncio.Event()

    async def main_loop(self) -> None:
        """Wait for the stop. uvicorn polls ten times a second, which triples the cost of rest."""
        await self.stopping.wait()

    def capture_signals(self) -> AbstractContextManager[None]:  # type: ignore[override]
        """Leave the signals to the caller: the node must leave before its sockets close."""
        return nullcontext()


def _is_a_defect(record: logging.LogRecord) -> bool:
    """Whether an error that uvicorn logs deserves its traceback."""
    error = record.exc_info[1] if record.exc_info else None
    if isinstance(error, GossipError):
        # The node went away in the middle of a response. uvicorn closes the connection.
        _log.warning("answer_broken_off", error=str(error))
        return False
    # Our stop cancels requests, and any stranger can send a text frame that is not UTF-8.
    cancelled = isinstance(error, asyncio.CancelledError)
    return not (cancelled or str(record.msg).startswith("Invalid UTF-8"))


def _listen(host: str, port: int) -> socket.socket:
    """Raises `ConfigurationError`, with the variable to change."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    # Without the protocol's number, asyncio does not set TCP_NODELAY: 40 ms for each answer.
    listening = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, STALLED * 1000)
    try:
        listening.bind((host, port))
        listening.listen()
    except OSError as error:
        listening.close()
        number = error.errno or 0
        reason = os.strerror(number) if number > 0 else str(error)
        wrong = f"PORT={port}" if number in (errno.EADDRINUSE, errno.EACCES) else f"HOST={host}"
        taken = "stop what listens there, or set PORT to a free one"
        remedy = taken if number == errno.EADDRINUSE else "see PORT and HOST"
        line = f"{wrong}: cannot listen on {_in_url(host, port)}: {reason}; {remedy}"
        raise ConfigurationError(line) from error
    return listening


def _in_url(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
