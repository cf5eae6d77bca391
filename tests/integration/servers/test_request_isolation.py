"""Under `rungossip` and Daphne, one request must not affect who the next one is attributed to."""

import socket
import sys

import pytest

from tests.support.child_process import BackgroundProcess, checkout_environment
from tests.support.clients.raw_sockets import HANDSHAKE, get, listens, opened, read_answer
from tests.support.network.ports import free_port
from tests.support.waiting import PROMPTLY, eventually

pytestmark = pytest.mark.quick

APPLICATION = """
import asyncio, contextvars
from django.conf import settings
from gossip.host.entry import daphne_command
from gossip.utils.client_identity import Client

user = contextvars.ContextVar("user")
user.set(b"anonymous")

async def application(scope, receive, send):
    proxy = Client.of_scope(scope).connected_from
    headers = [(b"x-user", user.get()), (b"x-proxy", proxy.encode())]
    user.set(b"ada")
    while (await receive()).get("more_body"):
        pass
    if scope["type"] == "websocket":
        await send({"type": "websocket.accept"})
        await send({"type": "websocket.send", "bytes": headers[0][1]})
        await receive()
    else:
        headers.append((b"content-length", b"0"))
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await send({"type": "http.response.body"})

async def main():
    from gossip.host.servers.uvicorn_server import serve
    async with serve(application, settings.GOSSIP):
        await asyncio.Event().wait()

asyncio.run(main()) if __name__ == "__main__" else daphne_command.install()
"""
UPLOAD = b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 500000\r\n\r\n" + bytes(500_000)


@pytest.fixture(scope="module", params=["rungossip", "daphne"])
def port(request, tmp_path_factory):
    directory, port = tmp_path_factory.mktemp("server"), free_port()
    (directory / "users.py").write_text(APPLICATION)
    daphne = ["daphne", "-p", str(port), "users:application"]
    command = [sys.executable, "-m", *(daphne if request.param == "daphne" else ["users"])]
    env = checkout_environment() | {
        "DJANGO_SETTINGS_MODULE": "gossipnode.settings",
        "GOSSIP_DATA_DIR": str(directory / "data"),
        "HOST": "127.0.0.1",
        "PORT": str(port),
    }
    with BackgroundProcess(command, env=env, cwd=directory):
        eventually(lambda: listens(port))
        yield port


@pytest.mark.slow
@pytest.mark.parametrize("pipelined", [False, True], ids=["sequential", "pipelined"])
@pytest.mark.parametrize("second", [get(b"/"), HANDSHAKE], ids=["request", "websocket"])
@pytest.mark.parametrize("first", [get(b"/"), UPLOAD], ids=["get", "upload"])
def test_request_starts_with_context_variables_of_server(port, first, second, pipelined):
    with opened(port, first + second * pipelined) as sock, sock.makefile("rb") as reading:
        assert read_answer(reading).headers["X-User"] == "anonymous"
        if not pipelined:
            sock.sendall(second)
        response = read_answer(reading)
        if second == HANDSHAKE:
            _, length = reading.read(2)
            assert reading.read(length) == b"anonymous"
        else:
            assert response.headers["X-User"] == "anonymous"


@pytest.mark.skipif(sys.platform != "linux", reason="needs a second loopback address")
@pytest.mark.parametrize("visitor", [b"127.0.0.25", b"127.0.0.2"])
def test_address_of_proxy_does_not_depend_on_visitor(port, visitor):
    sock = socket.create_connection(("127.0.0.1", port), PROMPTLY, ("127.0.0.2", 0))
    with sock, sock.makefile("rb") as reading:
        sock.sendall(get(b"/", b"X-Forwarded-For: " + visitor))
        assert read_answer(reading).headers["X-Proxy"] == "127.0.0.2"
