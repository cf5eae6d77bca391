"""An HTTPS client and a WebSocket peer that reach a node by host name through nginx."""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPResponse
from typing import Any

from django.utils.datastructures import CaseInsensitiveMapping
from websockets.asyncio.client import ClientConnection, connect

from gossip.testing.loop import BackgroundLoop
from tests.support.clients.node_client import Answer, Client, Peer
from tests.support.servers.nginx import NAME, Nginx
from tests.support.waiting import DEADLINE


class TlsClient(Client):
    """An HTTPS client that sends paths unchanged, with a token if it has one."""

    def __init__(self, proxy: Nginx, token: str | None = None, host: str = NAME) -> None:
        super().__init__(proxy.port)
        self._trust = proxy.trust
        self._always = {"Host": host, "Content-Type": "application/json"}
        if token is not None:
            self._always["Authorization"] = f"Bearer {token}"

    @contextmanager
    def asked(
        self, method: str, path: str, body: bytes | None = None, **headers: str
    ) -> Iterator[HTTPResponse]:
        """Send one request; yield the response, whose body is not read yet."""
        raw = socket.create_connection(("127.0.0.1", self.port), timeout=DEADLINE)
        with self._trust.wrap_socket(raw, server_hostname=NAME) as tls:
            connection = HTTPConnection(NAME)
            connection.sock = tls
            connection.request(method, path, body, self._always | headers)
            with connection.getresponse() as response:
                yield response

    def request(self, method: str, path: str, body: bytes | None = None, **headers: str) -> Answer:
        """Send one request, and read the answer."""
        with self.asked(method, path, body, **headers) as response:
            return Answer(
                response.status,
                CaseInsensitiveMapping(dict(response.getheaders())),
                response.read(),
            )


@contextmanager
def dialed_by_tls(proxy: Nginx, path: str, node_id: str) -> Iterator[Peer]:
    """Open a WebSocket connection to a node through this TLS proxy, and yield a `Peer`.

    This uses the asyncio client of `websockets`. The threaded client reads and writes from
    different threads, which OpenSSL doesn't allow, and so it occasionally loses a response.
    """

    async def opened() -> ClientConnection:
        address = {"host": "127.0.0.1", "port": proxy.port, "ssl": proxy.trust}
        return await connect(f"wss://{NAME}{path}", proxy=None, compression=None, **address)

    with BackgroundLoop() as loop:
        connection = loop.run(opened())
        try:
            yield Peer(_FromThreads(connection, loop), node_id)
        finally:
            loop.run(connection.close())


class _FromThreads:
    """The methods of a connection that `Peer` needs, for use from another thread."""

    def __init__(self, connection: ClientConnection, loop: BackgroundLoop) -> None:
        self._connection = connection
        self._loop = loop

    def send(self, message: str | bytes) -> None:
        self._loop.run(self._connection.send(message))

    def recv(self, timeout: float = DEADLINE) -> Any:
        return self._loop.run(asyncio.wait_for(self._connection.recv(), timeout))
