"""Tests for `GuardedServer` under real Daphne, with an application that fails or stops reading."""

import select
import socket
import ssl
import sys
import time
from collections.abc import Iterator
from tempfile import TemporaryDirectory

import pytest
from websockets.sync.client import connect

from tests.support.child_process import BackgroundProcess, checkout_environment
from tests.support.clients.raw_sockets import (
    get,
    header_of_frame,
    listens,
    opened,
    push,
    read_to_end,
    upgraded,
)
from tests.support.network.ports import free_ports
from tests.support.servers.certificate import certified
from tests.support.waiting import DEADLINE, PROMPTLY, eventually

pytestmark = pytest.mark.slow

APPLICATION = """
import asyncio, types
from django.conf import settings
from gossip.core.errors import Unavailable, WriteRefused
from gossip.host.entry import daphne_command
from gossip.host.servers import broken_responses

settings.configure(GOSSIP=types.SimpleNamespace(admission=None))
daphne_command.install()
broken_responses.STALLED = 2

async def application(scope, receive, send):
    await receive()
    if scope["type"] == "http":
        headers = [broken_responses.EVENT_STREAM_HEADER] * ("events" in scope["path"])
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await send({"type": "http.response.body", "body": bytes(500_000), "more_body": True})
        assert scope["path"] != "/broken"
        if scope["path"] == "/unavailable":
            raise Unavailable("the database is slow")
        if scope["path"] == "/idle":
            await asyncio.sleep(4)
        for _ in range(1_000 if scope["path"].startswith("/large") else 0):
            await send({"type": "http.response.body", "body": bytes(16_384), "more_body": True})
        print("finished", scope["path"], flush=True)
        await send({"type": "http.response.body", "body": scope["scheme"].encode()})
        return
    await send({"type": "websocket.accept"})
    while text := (await receive()).get("text"):
        if text.startswith("rest"):
            await asyncio.sleep(float(text[4:]))
        elif text == "write":
            raise WriteRefused("quota", "the consumer's write doesn't fit")
        elif text == "echo":
            await send({"type": "websocket.send", "text": text})
"""
FRAME = header_of_frame(50_000) + b"x" * 50_000


@pytest.fixture(scope="module")
def ports() -> list[int]:
    """Daphne's plain port and its TLS port."""
    return list(free_ports(2))


@pytest.fixture(scope="module")
def socket_directory() -> Iterator[str]:
    with TemporaryDirectory() as directory:
        yield directory


@pytest.fixture(scope="module", autouse=True)
def daphne(
    tmp_path_factory: pytest.TempPathFactory, ports: list[int], socket_directory: str
) -> Iterator[BackgroundProcess]:
    directory = tmp_path_factory.mktemp("daphne")
    (directory / "guarded.py").write_text(APPLICATION)
    plain, secure = ports
    tls = f"ssl:{secure}:interface=127.0.0.1:privateKey={certified('localhost', directory)}"
    command = [sys.executable, "-m", "daphne", "-p", str(plain), "-e", tls]
    command += ["-u", f"{socket_directory}/socket", "guarded:application"]
    with BackgroundProcess(command, env=checkout_environment(), cwd=directory) as process:
        eventually(lambda: listens(plain) and listens(secure))
        yield process


def test_websocket_is_not_read_while_consumer_is_busy(ports: list[int]) -> None:
    with upgraded(ports[0]) as sock:
        sock.sendall(header_of_frame(5) + b"rest9")
        assert push(sock, FRAME, 40_000_000) < 20_000_000
        assert not select.select([sock], [], [], 0)[0], "the link was closed"


def test_paused_websocket_resumes_when_consumer_catches_up(ports: list[int]) -> None:
    with upgraded(ports[0]) as sock:
        sock.sendall(header_of_frame(7) + b"rest0.2" + FRAME * 10 + header_of_frame(4) + b"echo")
        assert sock.recv(6) == b"\x81\x04echo"


def test_connection_is_closed_each_time_application_fails_mid_response(ports: list[int]) -> None:
    for _ in range(2):
        with opened(ports[0], get(b"/broken")) as sock:
            assert not read_to_end(sock).endswith(b"0\r\n\r\n")


def test_unavailable_node_mid_response_logs_one_line(ports, daphne):
    before = len(daphne.text)
    with opened(ports[0], get(b"/unavailable")) as sock:
        assert not read_to_end(sock).endswith(b"0\r\n\r\n")
    daphne.wait_for("the database is slow")
    assert "Traceback" not in daphne.text[before:]
    assert daphne.text.count("answer_broken_off") == 1


def test_refusal_that_consumer_does_not_catch_is_logged_with_traceback(ports, daphne):
    before = len(daphne.text)
    with upgraded(ports[0]) as sock:
        sock.sendall(header_of_frame(5) + b"write")
        daphne.wait_for("the consumer's write doesn't fit")
    eventually(lambda: "guarded.py" in daphne.text[before:])


@pytest.mark.skipif(sys.platform != "linux", reason="needs TCP_USER_TIMEOUT")
@pytest.mark.parametrize("secure", [False, True])
def test_client_that_stops_reading_is_disconnected(ports, daphne, secure):
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(opened(ports[1])) if secure else opened(ports[0]) as sock:
        sock.sendall(get(f"/large/{secure}".encode()))
        daphne.wait_for(f"finished /large/{secure}", PROMPTLY)
        assert not read_to_end(sock).endswith(b"0\r\n\r\n")


@pytest.mark.skipif(sys.platform != "linux", reason="needs TCP_USER_TIMEOUT")
@pytest.mark.parametrize("secure", [False, True])
def test_reader_of_event_stream_may_pause_for_longer(ports, daphne, secure):
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(opened(ports[1])) if secure else opened(ports[0]) as sock:
        sock.sendall(get(b"/large/events", b"Connection: close"))
        # Pause until the server has dropped two ordinary clients, one after the other.
        for number in range(2):
            with opened(ports[0], get(f"/large/clock-{secure}-{number}".encode())):
                daphne.wait_for(f"finished /large/clock-{secure}-{number}")
        assert read_to_end(sock).endswith(b"0\r\n\r\n")


def test_event_stream_works_on_unix_socket(socket_directory):
    with socket.socket(socket.AF_UNIX) as sock:
        sock.settimeout(DEADLINE)
        eventually(lambda: sock.connect_ex(f"{socket_directory}/socket") == 0)
        sock.sendall(get(b"/large/events", b"Connection: close"))
        assert read_to_end(sock).endswith(b"0\r\n\r\n")


def test_slow_reader_receives_whole_response(ports):
    with opened(ports[0], get(b"/large", b"Connection: close")) as sock:
        for _ in range(50):
            assert sock.recv(32_768)
            time.sleep(0.1)
        assert read_to_end(sock).endswith(b"0\r\n\r\n")


def test_idle_stream_stays_open(ports):
    with opened(ports[0], get(b"/idle", b"Connection: close")) as sock:
        sock.settimeout(DEADLINE)
        assert read_to_end(sock).endswith(b"0\r\n\r\n")


def test_http_and_websockets_work_over_daphne_tls(ports: list[int]) -> None:
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(opened(ports[1])) as sock:
        sock.sendall(get(b"/", b"Connection: close"))
        assert read_to_end(sock).endswith(b"https\r\n0\r\n\r\n")
    with connect(f"wss://127.0.0.1:{ports[1]}/ws", ssl=context, proxy=None) as link:
        link.send("echo")
        assert link.recv(DEADLINE) == "echo"
