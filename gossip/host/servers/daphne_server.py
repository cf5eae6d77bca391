"""Daphne's server with limits that bound the memory of a standalone node.

Daphne stores a whole body, all output that a client has not read, and all frames that the
application has not taken. These wrappers count them and parse nothing. They also prevent clients
from choosing the application's `root_path`. `daphne_command` installs the server.
"""

import asyncio
import errno
import json
import sys
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import unquote

from daphne.cli import CommandLineInterface
from daphne.http_protocol import WebRequest
from daphne.server import Server
from daphne.ws_protocol import WebSocketProtocol
from django.conf import settings
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import ISSLTransport
from twisted.protocols.policies import ProtocolWrapper, WrappingFactory
from zope.interface import directlyProvides, providedBy

from gossip.host.process import BACKLOG, SOCKETS, accepted_sockets
from gossip.runtime.websocket import NOT_A_LINK, UnprovenInput, message_limit
from gossip.utils.asgi import Application, Message
from gossip.utils.stderr import unblocked

READ_SIZE: Final = 4_096
"""Bytes read from one socket before others get a turn. While eight links flood the node, a request
waits a fifth as long as with the 64 KiB of Twisted."""
UNREAD_WRITES: Final = 1_000
"""How many writes a socket with a full buffer may get. The application waits while it is full, so
these can only be pongs."""
RECHECK: Final = 0.02
"""Seconds between two checks whether the consumer has caught up with a paused link."""
CLOSE_TIMEOUT: Final = 2
"""Seconds for a closing handshake. Autobahn's timers fire up to a second early, so its default of 1
sometimes cuts off our close frame."""
ROOT_PATH_HEADER: Final = b"Daphne-Root-Path"
WRONG_ROOT_PATH: Final = (
    "The Daphne-Root-Path header must equal the path of PUBLIC_URL. Remove the header, or set"
    " PUBLIC_URL to the URL at which clients reach this node."
)


class GuardedServer(Server):  # type: ignore[misc] # Daphne has no types
    """Daphne's server, whose application waits for clients that do not read."""

    def __init__(self, application: Application, endpoints: list[str], **options: Any) -> None:
        options |= _link_options()
        endpoints = [_with_backlog(endpoint) for endpoint in endpoints]
        super().__init__(application, endpoints, ready_callable=self._guard, **options)

    def _guard(self) -> None:
        """Wrap each socket that the server will accept."""
        self.ws_factory.setProtocolOptions(closeHandshakeTimeout=CLOSE_TIMEOUT)
        build = self.http_factory.buildProtocol
        sockets = WrappingFactory(self.http_factory)
        limit = accepted_sockets(SOCKETS)

        def build_guarded(address: object) -> _Socket | None:
            if len(sockets.protocols) >= limit:
                return None
            channel = build(address)
            channel.requestFactory = _Request
            return _Socket(sockets, channel)

        self.http_factory.buildProtocol = build_guarded

    def listen_error(self, failure: Any) -> None:
        """Add the remedy to Daphne's error if the port is taken."""
        super().listen_error(failure)
        cause = failure.value.socketError if failure.check(CannotListenError) else None
        if isinstance(cause, OSError) and cause.errno == errno.EADDRINUSE:
            unblocked().write(
                f"gossipnode: port {failure.value.port} is taken: if `rungossip` has it, start that"
                " as `rungossip --no-web`, the worker beside Daphne; or choose another port\n"
            )

    async def handle_reply(self, protocol: Any, message: Message) -> None:
        """Send a message of the application, once the client has read the earlier ones."""
        socket = getattr(protocol, "transport", None)
        if isinstance(socket, _Socket) and message["type"] != "websocket.close":
            await socket.output.has_room.wait()
            if NOT_A_LINK in message:
                socket.unproven.waive()
            elif message["type"] == "websocket.send":
                socket.unproven.count_sent()
        await super().handle_reply(protocol, message)


def _with_backlog(endpoint: str) -> str:
    """Raise the backlog of a socket. With Twisted's 50, a burst of connections waits long."""
    unset = endpoint.startswith("tcp:port=") and "backlog=" not in endpoint
    return f"{endpoint}:backlog={BACKLOG}" if unset else endpoint


def _link_options() -> dict[str, int]:
    """Return Daphne's options for WebSockets, with defaults that suit links. A flag still wins.

    With Daphne's own defaults, a link ends after a day, and a legacy node cannot send its state.
    """
    limit = message_limit(settings.GOSSIP.admission)
    defaults = {
        "websocket_max_message_size": limit,
        "websocket_max_frame_size": limit,
        "websocket_timeout": -1,
    }
    parser = CommandLineInterface().parser
    parser.set_defaults(**defaults)
    flags = vars(parser.parse_args(sys.argv[1:]))
    return {name: flags[name] for name in defaults}


class _Request(WebRequest):  # type: ignore[misc] # Daphne has no types
    _stored = 0

    def __init__(self, *arguments: Any, **options: Any) -> None:
        # By default, Twisted parses every form on the event loop, using about 13 times its size in
        # memory. Daphne ignores the result and passes the raw body to the application.
        super().__init__(*arguments, parsePOSTFormSubmission=False, **options)

    def process(self) -> Any:
        """Handle a request or a WebSocket handshake, unless it tries to change `root_path`.

        Daphne takes `root_path` from a header that any client can send, and Django removes that
        prefix before resolving the path. A client could therefore request `/x/metrics` to bypass a
        proxy that blocks `/metrics`. The application can't check this itself, because Daphne
        doesn't pass the header on.
        """
        values = self.requestHeaders.getRawHeaders(ROOT_PATH_HEADER, [])
        if all(unquote(value) == settings.GOSSIP.path_prefix for value in values):
            # The application derives `root_path` from `PUBLIC_URL`, so it doesn't need the header.
            self.requestHeaders.removeHeader(ROOT_PATH_HEADER)
            return super().process()
        body = json.dumps({"success": False, "message": WRONG_ROOT_PATH}).encode()
        self.setResponseCode(HTTPStatus.BAD_REQUEST)
        self.setHeader(b"Content-Type", b"application/json")
        self.setHeader(b"Content-Length", b"%d" % len(body))
        self.write(body)
        return self.finish()

    def handleContentChunk(self, data: bytes) -> None:  # noqa: N802
        """Store only so much of a body that the application will refuse it with 413."""
        limit = getattr(settings, "DATA_UPLOAD_MAX_MEMORY_SIZE", None)
        if limit is None or self._stored <= limit:
            self._stored += len(data)
            super().handleContentChunk(data)

    def handle_exception(self, exception: Exception) -> None:
        """Close the connection if the application fails in the middle of its response."""
        try:
            super().handle_exception(exception)
        except ValueError:
            # Daphne tries to send a 500. This error would end its periodic clean-up for good.
            self.loseConnection()


class _Output:
    """Twisted's push producer for one socket: notified when the write buffer fills or empties."""

    def __init__(self) -> None:
        self.has_room = asyncio.Event()
        self.has_room.set()

    def pauseProducing(self) -> None:  # noqa: N802
        self.has_room.clear()

    def resumeProducing(self) -> None:  # noqa: N802
        self.has_room.set()

    stopProducing = resumeProducing  # noqa: N815


class _Socket(ProtocolWrapper):  # type: ignore[misc] # Twisted's types are not read
    """Stands between a socket and Daphne's protocol for it, before and after an upgrade."""

    def __init__(self, factory: WrappingFactory, channel: object) -> None:
        super().__init__(factory, channel)
        self.output = _Output()
        self.unproven = UnprovenInput(settings.GOSSIP.admission)
        self._unread_writes = 0

    def connectionMade(self) -> None:  # noqa: N802
        self.transport.bufferSize = READ_SIZE
        self.transport.registerProducer(self.output, True)
        # Autobahn refuses a transport that claims TLS and is not of Twisted's own class.
        directlyProvides(self, providedBy(self.transport) - ISSLTransport)

    def __conform__(self, interface: Any) -> object:
        """Let a request still find out that it came by TLS."""
        return interface(self.transport, None) if interface is ISSLTransport else None

    def registerProducer(self, producer: object, streaming: bool) -> None:  # noqa: N802
        """Keep our own producer. Twisted's would go on reading while a response waits."""

    def loseConnection(self) -> None:  # noqa: N802
        # A transport does not close while it has a producer.
        self.transport.unregisterProducer()
        self.output.stopProducing()
        super().loseConnection()

    def write(self, data: bytes) -> None:
        self._unread_writes = 0 if self.output.has_room.is_set() else self._unread_writes + 1
        if self._unread_writes > UNREAD_WRITES:
            self.transport.abortConnection()
        else:
            super().write(data)

    def dataReceived(self, data: bytes) -> None:  # noqa: N802
        is_link = isinstance(self.wrappedProtocol, WebSocketProtocol)
        if is_link and not self.unproven.admit(len(data)):
            self.transport.abortConnection()
            return
        behind = self._consumer_is_behind()
        super().dataReceived(data)
        if behind:
            self.transport.pauseProducing()
            self._resume_in_time()

    def _resume_in_time(self) -> None:
        if self._consumer_is_behind():
            asyncio.get_running_loop().call_later(RECHECK, self._resume_in_time)
        elif self.wrappedProtocol is not None:
            self.transport.resumeProducing()

    def _consumer_is_behind(self) -> bool:
        """Whether frames of an earlier read still wait. Only a WebSocket has this queue."""
        frames = getattr(self.wrappedProtocol, "application_queue", None)
        return frames is not None and not frames.empty()
