"""Tests for the timeouts, socket limit and TLS of `rungossip`'s server, run with small limits."""

import asyncio
import errno
import gc
import json
import socket
import ssl
import struct
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from django.conf import settings
from structlog.testing import capture_logs

from gossip.core.errors import ConfigurationError, Unavailable
from gossip.host.servers import uvicorn_protocols, uvicorn_server
from gossip.host.servers.broken_responses import EVENT_STREAM_HEADER
from gossip.runtime.problems import process_problems
from gossip.transport import tls
from gossip.utils.asgi import Receive, Scope, Send
from tests.support import waiting
from tests.support.clients.raw_sockets import HANDSHAKE, get, header_of_frame
from tests.support.fakes.loop_clock import advance_clock
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import sockets
from tests.support.servers.certificate import certified
from tests.support.waiting import DEADLINE, PROMPTLY

SHORT = 0.3


async def application(scope: Scope, receive: Receive, send: Send) -> None:
    """Respond with the URL scheme. A WebSocket echoes, or on "flood" sends 16 MB and closes."""
    if scope["type"] == "websocket":
        await receive()
        await send({"type": "websocket.accept"})
        with suppress(OSError):
            while text := (await receive()).get("text"):
                if text == "flood":
                    await send({"type": "websocket.send", "bytes": bytes(16_000_000)})
                    await send({"type": "websocket.close"})
                await send({"type": "websocket.send", "text": text})
        return
    while scope["path"] != "/early" and (await receive()).get("more_body"):
        pass
    headers = [EVENT_STREAM_HEADER] * (scope["path"] == "/events")
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    if scope["path"] == "/broken":
        raise Unavailable("the node went away")
    if scope["path"] == "/slow":
        await asyncio.sleep(SHORT / 3)
    await send({"type": "http.response.body", "body": scope["scheme"].encode()})


class Client:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def ask(self, sent: bytes = get(b"/"), until: bytes = b"\r\n0\r\n\r\n") -> bytes:
        """Send a request and return the response, or b"" if the server closes first."""
        self.writer.write(sent)
        with suppress(ConnectionError, asyncio.IncompleteReadError):
            return await asyncio.wait_for(self.reader.readuntil(until), PROMPTLY)
        return b""

    async def upgrade(self) -> bytes:
        return (await self.ask(HANDSHAKE, b"\r\n\r\n"))[9:12]

    async def rest(self) -> bytes:
        """Read until the server closes the connection, and return the bytes."""
        reading = asyncio.create_task(self.reader.read())
        # Unlike `wait_for()`, this doesn't time out when a test advances the clock.
        await waiting.until(reading.done, PROMPTLY)
        with suppress(ConnectionError):
            return reading.result()
        return b""


class Served:
    """One server and its clients."""

    def __init__(self, stack: AsyncExitStack) -> None:
        self._stack = stack
        self.serving = AsyncExitStack()
        self.port = free_port()

    async def start(self, **fields: Any) -> None:
        node = replace(settings.GOSSIP, host="127.0.0.1", port=self.port, **fields)
        await self.serving.enter_async_context(uvicorn_server.serve(application, node))

    async def connect(self, first: bytes = b"", **options: Any) -> Client:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, **options)
        self._stack.callback(lambda: writer.transport.abort())  # noqa: PLW0108  # keeps the writer
        writer.write(first)
        return Client(reader, writer)

    async def is_served(self, **options: Any) -> bool:
        with suppress(ConnectionError):
            return bool(await (await self.connect(**options)).ask())
        return False

    async def advance(self, seconds: float) -> None:
        """Advance the clock, after a round trip that lets the server read its pending input."""
        await (await self.connect(get(b"/", b"Connection: close"))).rest()
        advance_clock(seconds)

    async def time_out(self, client: Client, trickle: bytes = b"") -> bytes:
        """Keep sending `trickle` until the request times out, and return the server's response."""
        closed = asyncio.create_task(client.rest())
        for _ in range(20):
            if closed.done():
                return closed.result()
            client.writer.write(trickle)
            await self.advance(uvicorn_protocols.REQUEST_TIMEOUT / 10)
        raise AssertionError("The connection is still open after twice the request timeout.")


async def until(condition: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(PROMPTLY):
        while not await condition():
            await asyncio.sleep(0.01)


@pytest.fixture
async def served() -> AsyncIterator[Served]:
    stack = AsyncExitStack()
    server = Served(stack)
    async with server.serving, stack:
        yield server


@pytest.fixture
def two_sockets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(uvicorn_server, "MAX_SOCKETS", 2)


@pytest.mark.slow
@pytest.mark.parametrize("kept", [False, True])
@pytest.mark.parametrize(
    "part",
    [
        b"GET / HT",
        b"GET / HTTP/1.1\r\n",
        b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n",
        HANDSHAKE.replace(b"Host: test", b"Host: test" + b"\r\nA: b" * 200),
    ],
    ids=["line", "head", "body", "unreadable handshake"],
)
async def test_incomplete_request_is_disconnected_after_timeout(
    served: Served, part: bytes, kept: bool
) -> None:
    await served.start()
    client = await served.connect(get(b"/") * kept + part)
    assert (await served.time_out(client)).count(b" 200 ") == kept


@pytest.mark.slow
async def test_steady_upload_may_take_longer_than_request_timeout(served):
    await served.start()
    client = await served.connect(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2100000\r\n\r\n")
    for _ in range(30):
        client.writer.write(bytes(70_000))
        await served.advance(uvicorn_protocols.REQUEST_TIMEOUT / 10)
    assert b" 200 " in await client.ask(b"")


@pytest.mark.slow
async def test_stalled_upload_returns_408_and_is_logged(served):
    await served.start()
    with capture_logs() as logged:
        client = await served.connect(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\nx")
        assert (await served.time_out(client)).startswith(b"HTTP/1.1 408 ")
    assert [line["event"] for line in logged] == ["slow_upload_dropped"]


@pytest.mark.slow
@pytest.mark.parametrize(("path", "size"), [(b"/", 1), (b"/early", 70_000)])
async def test_upload_times_out_if_it_is_too_slow_or_continues_after_the_response(
    served, path, size
):
    await served.start()
    head = b"POST %b HTTP/1.1\r\nHost: a\r\nContent-Length: 9999999999\r\n\r\n"
    client = await served.connect(head % path)
    assert (await served.time_out(client, bytes(size))).count(b"HTTP/1.1") <= 1


async def test_trickling_request_line_does_not_extend_timeout(served: Served) -> None:
    await served.start()
    client = await served.connect(b"GET /")
    assert await served.time_out(client, b"x") == b""


async def test_request_timeout_does_not_close_idle_connections_or_websockets(
    served: Served,
) -> None:
    await served.start()
    idle, link = await served.connect(), await served.connect(HANDSHAKE)
    assert b"\r\ndate: " in await idle.ask()
    silent = await served.connect()
    await served.advance(uvicorn_protocols.REQUEST_TIMEOUT)
    await silent.rest()
    assert await idle.ask()
    assert await link.ask(header_of_frame(4) + b"echo", b"echo")


@pytest.mark.usefixtures("two_sockets")
async def test_sockets_over_limit_are_closed_and_logged_once(served: Served) -> None:
    await served.start()
    link, idle = await served.connect(), await served.connect()
    assert await link.upgrade() == b"101"
    assert await idle.ask()
    with capture_logs() as logged:
        assert [await served.is_served() for _ in range(3)] == [False] * 3
    assert [(each["event"], each["held"]) for each in logged] == [("sockets_refused", 2)]
    for client in link, idle:
        client.writer.close()
        await until(served.is_served)


@pytest.mark.usefixtures("two_sockets")
async def test_full_server_closes_longest_idle_connection(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(uvicorn_protocols, "IDLE_ENOUGH", 0)
    await served.start()
    first, second = await served.connect(), await served.connect()
    for client in first, second, first:
        assert await client.ask()
    assert await served.is_served()
    assert await second.rest() == b""
    assert await first.ask()


async def test_websocket_limit_reserves_sockets_for_http_requests(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(uvicorn_server, "MAX_SOCKETS", 7)
    await served.start()
    clients = [await served.connect() for _ in range(4)]
    assert [await client.upgrade() for client in clients] == [b"101"] * 3 + [b"503"]
    assert json.loads(await clients[3].rest())["success"] is False
    assert await served.is_served()


@pytest.mark.slow
async def test_closed_websocket_frees_socket_even_if_peer_does_not_read(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(uvicorn_server, "MAX_SOCKETS", 1)
    monkeypatch.setattr(uvicorn_server, "CLOSE_TIMEOUT", SHORT)
    await served.start()
    link = await served.connect()
    await link.upgrade()
    link.writer.write(header_of_frame(5) + b"flood")
    await until(served.is_served)


async def test_failure_mid_response_closes_connection_and_logs_without_traceback(
    served: Served, caplog: pytest.LogCaptureFixture
) -> None:
    await served.start()
    with capture_logs() as logged:
        assert not (await (await served.connect(get(b"/broken"))).rest()).endswith(b"0\r\n\r\n")
    assert [each["event"] for each in logged] == ["answer_broken_off"]
    assert not any(record.exc_info for record in caplog.records)


@pytest.mark.slow
async def test_non_http_protocols_on_plain_port_are_rejected_and_logged_once(
    served: Served,
) -> None:
    await served.start()
    with capture_logs() as logged:
        with pytest.raises(ssl.SSLError):
            await served.connect(ssl=True)
        for first in b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n":
            assert (await (await served.connect(first)).rest()).startswith(b"HTTP/1.1 400 ")
    assert [(each["event"], each["by"]) for each in logged] == [("not_http", "127.0.0.1")]
    # uvicorn rejects a request without `Host` in the same way.
    assert "Host header" in logged[0]["remedy"]


@pytest.mark.slow
async def test_stop_waits_for_running_request(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert uvicorn_server.SHUTDOWN_TIMEOUT > SHORT
    monkeypatch.setattr(uvicorn_server, "SHUTDOWN_TIMEOUT", DEADLINE)
    await served.start()
    client = await served.connect()
    assert await client.ask(get(b"/slow"), b"\r\n\r\n")
    await served.serving.aclose()
    assert (await client.rest()).endswith(b"http\r\n0\r\n\r\n")
    assert not await served.is_served()


async def test_websocket_handshake_during_stop_logs_no_traceback(
    served: Served, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    dialed, stopping = asyncio.Event(), asyncio.Event()
    shutdown = uvicorn_protocols.WebSocketProtocol.shutdown

    async def without_a_node(scope: Scope, receive: Receive, send: Send) -> None:
        dialed.set()
        await stopping.wait()
        await send({"type": "websocket.accept"})
        await send({"type": "websocket.close", "code": 1013})

    def shut_down(protocol: Any) -> None:
        # Let the application resume after the socket is closed, but before uvicorn is notified of
        # the close.
        stopping.set()
        shutdown(protocol)

    monkeypatch.setitem(globals(), "application", without_a_node)
    monkeypatch.setattr(uvicorn_protocols.WebSocketProtocol, "shutdown", shut_down)
    await served.start()
    client = await served.connect(HANDSHAKE)
    await asyncio.wait_for(dialed.wait(), PROMPTLY)
    await served.serving.aclose()
    assert b" 101 " not in await client.rest()
    assert not any(record.exc_info for record in caplog.records)


async def test_port_in_use_error_mentions_port_variable(served: Served) -> None:
    with socket.create_server(("127.0.0.1", served.port)), pytest.raises(ConfigurationError) as e:
        await served.start()
    assert str(e.value).startswith(f"PORT={served.port}: cannot listen on 127.0.0.1:")
    assert "Stop the program that uses the port, or set PORT to a free port." in str(e.value)


async def test_privileged_port_error_says_to_use_higher_port(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Simulate the error, because root and many containers are allowed to use any port.
    def deny(self: socket.socket, address: object) -> None:
        raise PermissionError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(socket.socket, "bind", deny)
    served.port = 80
    with pytest.raises(ConfigurationError, match=r"^PORT=80: .*Set PORT to 1024 or higher"):
        await served.start()


# TLS


@pytest.fixture
def files(tmp_path: Path) -> dict[str, Path]:
    """Return paths to a certificate and key (combined and separate), a wrong pair, and no file."""
    (tmp_path / "other").mkdir()
    both, other = certified("localhost", tmp_path), certified("other", tmp_path / "other")
    key, marker, certificate = both.read_text().partition("-----BEGIN CERTIFICATE")
    (tmp_path / "key").write_text(key)
    (tmp_path / "cert").write_text(marker + certificate)
    return {"both": both, "other": other} | {n: tmp_path / n for n in ("key", "cert", "missing")}


def trusting(certificate: Path) -> dict[str, Any]:
    return {"ssl": ssl.create_default_context(cafile=certificate), "server_hostname": "localhost"}


@pytest.mark.parametrize(("certificate", "key"), [("cert", "key"), ("both", "")])
async def test_http_and_websockets_work_over_tls(
    served: Served, files: dict[str, Path], certificate: str, key: str
) -> None:
    await served.start(tls_cert_file=files[certificate], tls_key_file=files.get(key))
    client = await served.connect(**trusting(files["cert"]))
    assert b"\r\nhttps\r\n" in await client.ask()
    assert await client.upgrade() == b"101"
    large = b"x" * 200_000
    client.writer.write(header_of_frame(len(large)) + large)
    assert (await asyncio.wait_for(client.reader.readexactly(200_010), PROMPTLY))[10:] == large


@pytest.mark.slow
@pytest.mark.parametrize("first", ["cert", "key"])
async def test_renewed_certificate_is_served_after_both_certificate_and_key_files_are_replaced(
    served: Served, files: dict[str, Path], monkeypatch: pytest.MonkeyPatch, first: str
) -> None:
    async def has_problem() -> bool:
        return bool(process_problems())

    async def serves_the_new_one() -> bool:
        with suppress(ssl.SSLCertVerificationError):
            return await served.is_served(**new)
        return False

    monkeypatch.setattr(tls, "POLL_INTERVAL", 0.01)
    await served.start(tls_cert_file=files["cert"], tls_key_file=files["key"])
    old = trusting(files["cert"])
    kept = await served.connect(**old)
    renewed = certified("localhost", files["other"].parent)
    new = trusting(renewed)

    files[first].write_text(renewed.read_text())
    await until(has_problem)
    assert process_problems() == (
        (
            f"certificate: GOSSIP_TLS_KEY_FILE={files['key']} can't be used. The key doesn't belong"
            " to the certificate. Set GOSSIP_TLS_KEY_FILE to the private key with which the"
            " certificate was created. The node keeps using the previous contents."
        ),
    )
    assert await served.is_served(**old)

    files["key" if first == "cert" else "cert"].write_text(renewed.read_text())
    await until(serves_the_new_one)
    assert process_problems() == ()
    assert await kept.ask()


@pytest.mark.slow
@pytest.mark.usefixtures("two_sockets")
async def test_socket_limit_and_timeout_apply_to_tls_handshakes(
    served: Served, files: dict[str, Path], caplog: pytest.LogCaptureFixture
) -> None:
    await served.start(tls_cert_file=files["both"])
    options = trusting(files["cert"])
    assert not await served.is_served()
    silent = [await served.connect() for _ in range(2)]
    assert not await served.is_served(**options)
    advance_clock(uvicorn_protocols.REQUEST_TIMEOUT)
    assert [await client.rest() for client in silent] == [b"", b""]
    for _ in silent:
        await until(lambda: served.is_served(**options))
    assert not any(record.exc_info for record in caplog.records)


@pytest.mark.parametrize(
    ("certificate", "key", "blamed", "fault"),
    [
        ("missing", "key", "CERT", "The file can't be read (No such file or directory)"),
        ("key", "key", "CERT", "The file contains no certificate"),
        ("cert", "", "CERT", "The file contains no private key, or the key has a password"),
        ("cert", "missing", "KEY", "The file can't be read (No such file or directory)"),
        ("cert", "cert", "KEY", "The file contains no private key, or the key has a password"),
        ("cert", "other", "KEY", "The key doesn't belong to the certificate"),
    ],
)
async def test_invalid_tls_file_error_includes_variable_and_path(
    served: Served, files: dict[str, Path], certificate: str, key: str, blamed: str, fault: str
) -> None:
    with pytest.raises(ConfigurationError) as error:
        await served.start(tls_cert_file=files[certificate], tls_key_file=files.get(key))
    file = files[certificate if blamed == "CERT" else key]
    assert str(error.value).startswith(f"GOSSIP_TLS_{blamed}_FILE={file} can't be used. {fault}. ")


@pytest.mark.slow
@pytest.mark.parametrize("secure", [False, True], ids=["plain", "TLS"])
@pytest.mark.parametrize(
    ("sent", "awaited"),
    [
        (get(b"/"), b"\r\n0\r\n\r\n"),
        (get(b"/") + b"GET / HT", b"\r\n0\r\n\r\n"),
        (get(b"/slow"), b"\r\n\r\n"),
        (HANDSHAKE, b"\r\n\r\n"),
    ],
    ids=["idle", "within a request", "within a response", "WebSocket"],
)
async def test_reset_connection_is_garbage_collected(
    served: Served, files: dict[str, Path], sent: bytes, awaited: bytes, secure: bool
) -> None:
    def connections() -> list[Any]:
        kinds = uvicorn_protocols.HttpProtocol, uvicorn_protocols.WebSocketProtocol
        return [each for each in gc.get_objects() if type(each) in kinds]

    async def is_freed() -> bool:
        gc.collect()
        return all(each in earlier for each in connections())

    earlier = connections()
    await served.start(**({"tls_cert_file": files["both"]} if secure else {}))
    client = await served.connect(**(trusting(files["cert"]) if secure else {}))
    assert await client.ask(sent, awaited)
    assert len(connections()) > len(earlier)
    at_once = struct.pack("ii", 1, 0)
    client.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, at_once)
    client.writer.transport.abort()
    await until(is_freed)


def own_socket(name: str) -> socket.socket:
    [descriptor] = [it for it in Path("/proc/self/fd").iterdir() if it.resolve().name == name]
    return socket.fromfd(int(descriptor.name), socket.AF_INET, socket.SOCK_STREAM)


async def test_accepted_sockets_have_tcp_nodelay(served: Served) -> None:
    await served.start()
    client = await served.connect()
    assert await client.ask()
    accepted = sockets()[served.port, client.writer.get_extra_info("sockname")[1]]
    with own_socket(accepted) as end:
        assert end.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)


@pytest.mark.parametrize("iterations", range(3))
def test_connection_that_arrives_during_shutdown_leaves_no_traceback(iterations, monkeypatch):
    async def connect_and_stop():
        node = replace(settings.GOSSIP, host="127.0.0.1", port=free_port())
        async with uvicorn_server.serve(application, node):
            reader, writer = await asyncio.open_connection(node.host, node.port)
            clients.callback(writer.transport.abort)
            assert await Client(reader, writer).ask()
            clients.close()
            clients.enter_context(socket.create_connection((node.host, node.port)))
            for _ in range(iterations):
                await asyncio.sleep(0)

    tracebacks = []
    monkeypatch.setattr(sys, "unraisablehook", lambda it: tracebacks.append(repr(it.exc_value)))
    with ExitStack() as clients:
        asyncio.run(connect_and_stop())
        gc.collect()
    assert tracebacks == []


@pytest.mark.skipif(sys.platform != "linux", reason="needs TCP_USER_TIMEOUT")
@pytest.mark.parametrize("secure", [False, True])
@pytest.mark.parametrize(("path", "minutes"), [(b"/", 1), (b"/events", 15)])
async def test_reader_of_event_stream_may_pause_for_longer(served, files, secure, path, minutes):
    certificate = {"tls_cert_file": files["cert"], "tls_key_file": files["key"]}
    await served.start(**certificate if secure else {})
    client = await served.connect(**trusting(files["cert"]) if secure else {})
    assert await client.ask(get(path))
    assert user_timeout(served.port, client.writer.get_extra_info("sockname")[1]) == minutes * 60


def user_timeout(*ports):
    """Return the seconds for which this process's end of a connection waits for its reader."""
    descriptors = (each for each in Path("/proc/self/fd").iterdir() if each.exists())
    name = sockets()[ports]
    accepted = next(int(each.name) for each in descriptors if str(each.readlink()) == name)
    with socket.fromfd(accepted, socket.AF_INET, socket.SOCK_STREAM) as connection:
        return connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) / 1000
