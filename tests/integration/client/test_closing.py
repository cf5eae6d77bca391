"""Closing a client ends its watches and listeners promptly and quietly."""

import asyncio
import inspect
import socket
import ssl
import threading
from collections.abc import AsyncIterator
from contextlib import aclosing

import httpx2
import pytest

from gossipnode.client import AnswerLost, AsyncClient, BadRequest, Client, ClientError
from gossipnode.client.connections import AsyncConnections, Connections
from tests.support.nodes.shared_node import url
from tests.support.servers.certificate import certified
from tests.support.servers.fake_node_server import serving
from tests.support.waiting import until

pytestmark = [pytest.mark.quick, pytest.mark.slow]

PROMPTLY = 3.0
"""The seconds within which a stream must end after `close()`, well below its own timeouts."""


@pytest.fixture(params=[Client, AsyncClient])
def kind(request):
    return request.param


@pytest.fixture
def stream_is_idle(monkeypatch):
    """Return a function that tells whether a client is waiting for more data on an event stream.

    The test server sends only one event. A client that asks for a second chunk has therefore
    handled that event, including any request that it makes in response.
    """
    idle = threading.Event()
    iter_bytes, aiter_bytes = httpx2.Response.iter_bytes, httpx2.Response.aiter_bytes

    def chunk_handled(response):
        if response.headers.get("Content-Type") == "text/event-stream":
            idle.set()

    def observe(response):
        for chunk in iter_bytes(response):
            yield chunk
            chunk_handled(response)

    async def observe_async(response):
        async with aclosing(aiter_bytes(response)) as chunks:
            async for chunk in chunks:
                yield chunk
                chunk_handled(response)

    monkeypatch.setattr(httpx2.Response, "iter_bytes", observe)
    monkeypatch.setattr(httpx2.Response, "aiter_bytes", observe_async)
    return idle.is_set


@pytest.fixture
def retry_is_pending(kind, monkeypatch):
    """Return a function that tells whether a client has started to wait before a retry."""
    pending = threading.Event()
    connections = Connections if kind is Client else AsyncConnections
    sleep = connections.sleep

    def observe(self, seconds):
        pending.set()
        return sleep(self, seconds)

    monkeypatch.setattr(connections, "sleep", observe)
    return pending.is_set


async def outcome_of_closing(client, begin, is_blocked):
    """Consume `begin()` in a thread or task, and close the client once `is_blocked()` is true.

    Returns the exception that the consumer raised, or None.
    """
    outcome = []

    def consume():
        try:
            list(begin())
        except (ClientError, RuntimeError) as error:
            outcome.append(error)
        else:
            outcome.append(None)

    async def consume_async():
        try:
            items = begin()
            if inspect.isawaitable(items):
                items = await items
            async for _ in items:
                pass
        except (ClientError, RuntimeError) as error:
            outcome.append(error)
        else:
            outcome.append(None)

    if isinstance(client, Client):
        threading.Thread(target=consume, daemon=True).start()
    else:
        task = asyncio.create_task(consume_async())
    await until(is_blocked)
    assert not outcome
    if isinstance(client, Client):
        client.close()
    else:
        await client.close()
        await asyncio.wait_for(task, PROMPTLY)
    await until(lambda: outcome, PROMPTLY)
    return outcome[0]


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize(("method", "requests"), [("watch", 2), ("listen", 1)])
async def test_close_ends_idle_stream(
    kind, scheme, method, requests, stream_is_idle, tmp_path, caplog
):
    certificate = certified("localhost", tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate)
    with serving(tls if scheme == "https" else None) as server:
        client = kind(server.url, tls=ssl.create_default_context(cafile=certificate))
        begin = getattr(client, method)
        error = await outcome_of_closing(client, begin, stream_is_idle)
    assert len(server.requests) == requests
    assert (error, caplog.messages) == (None, [])


async def test_close_ends_member_watch_of_real_node(kind, node, caplog):
    client, synced = kind(url(node)), threading.Event()
    members = client.watch_members(current=True, on_synced=synced.set)
    assert await outcome_of_closing(client, lambda: members, synced.is_set) is None
    assert caplog.messages == []


async def test_close_ends_watch_waiting_for_response_headers(kind, server, caplog):
    server.is_frozen = True
    client = kind(server.url)
    assert await outcome_of_closing(client, client.watch, lambda: server.requests) is None
    assert caplog.messages == []


async def test_close_ends_watch_during_tls_handshake(kind):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = kind(f"https://127.0.0.1:{silent.getsockname()[1]}")

        def receive_client_hello():
            connection, _ = silent.accept()
            connection.recv(1)
            return connection

        received = asyncio.create_task(asyncio.to_thread(receive_client_hello))
        try:
            assert await outcome_of_closing(client, client.watch, received.done) is None
        finally:
            (await received).close()


@pytest.mark.parametrize("is_proxied", [False, True], ids=["direct", "tunnel"])
async def test_close_ends_write_during_tls_handshake(kind, is_proxied, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        monkeypatch.setenv("https_proxy", f"http://{address}")
        monkeypatch.setenv("no_proxy", "none.test")
        client = kind("https://node.test" if is_proxied else f"https://{address}")

        def receive_client_hello():
            connection, _ = silent.accept()
            if connection.recv(65536).startswith(b"CONNECT"):
                connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                connection.recv(1)
            return connection

        received = asyncio.create_task(asyncio.to_thread(receive_client_hello))
        try:
            error = await outcome_of_closing(client, lambda: client.set("k", 1), received.done)
        finally:
            (await received).close()
    assert repr(error) == "BadRequest('The client is closed. Create a new one for further calls.')"


async def test_close_ends_watch_waiting_for_retry_after(kind, server, retry_is_pending):
    server.throttle(1, "50")
    client = kind(server.url)
    assert await outcome_of_closing(client, client.watch, retry_is_pending) is None
    assert len(server.requests) == 1


async def test_close_makes_pending_wait_raise(kind, server, stream_is_idle):
    client = kind(server.url)
    error = await outcome_of_closing(client, lambda: client.wait("k", newer_than=5), stream_is_idle)
    assert repr(error) == "BadRequest('The client is closed. Create a new one for further calls.')"


@pytest.mark.parametrize("method", ["set", "ask"])
async def test_closing_client_makes_pending_write_raise_answer_lost_error(kind, server, method):
    server.is_frozen = True
    client = kind(server.url)
    write = getattr(client, method)
    error = await outcome_of_closing(client, lambda: write("k", 1), lambda: server.requests)
    assert isinstance(error, AnswerLost)


@pytest.mark.parametrize("method", ["get", "watch", "listen", "wait"])
async def test_closed_client_raises_bad_request(kind, server, method):
    async def call(function, *arguments):
        result = function(*arguments)
        if inspect.isawaitable(result):
            await result
        elif isinstance(result, AsyncIterator):
            await anext(result)

    client = kind(server.url)
    await call(client.close)
    await call(client.close)
    with pytest.raises(BadRequest, match="The client is closed"):
        await call(getattr(client, method), "k")
    assert server.requests == []
