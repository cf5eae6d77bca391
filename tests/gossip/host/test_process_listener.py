"""Tests that `Listener` finds the server's listening socket and notices when it is closed."""

import asyncio
import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from gossip.host import process
from gossip.utils.open_streams import IN_REQUEST, Streams


@pytest.fixture
def stack(monkeypatch: pytest.MonkeyPatch) -> Iterator[ExitStack]:
    monkeypatch.setattr(process, "LISTENER_POLL", 0)
    monkeypatch.setattr(process, "STREAMS", Streams())
    with ExitStack() as stack:
        yield stack


def listening(stack: ExitStack, path: Path | None = None) -> socket.socket:
    sock = stack.enter_context(socket.socket(socket.AF_UNIX if path else socket.AF_INET))
    sock.bind(str(path) if path else ("127.0.0.1", 0))
    sock.listen()
    sock.setblocking(False)
    return sock


async def watch(address: object) -> asyncio.Task[bool]:
    listener = process.Listener()
    waiting = asyncio.create_task(listener.end_streams_once_closed())
    assert not await has_ended(waiting)
    listener.note_connection({"server": address})
    await has_ended(waiting)
    return waiting


async def has_ended(waiting: asyncio.Task[bool]) -> bool:
    for _ in range(5):
        await asyncio.sleep(0)
    return waiting.done()


async def test_waiting_for_server_socket_to_close_ignores_other_tcp_sockets(
    stack: ExitStack,
) -> None:
    server, other = listening(stack), listening(stack)
    stack.enter_context(socket.create_connection(server.getsockname()))
    accepted = stack.enter_context(server.accept()[0])
    accepted.setblocking(False)
    waiting = await watch(server.getsockname())
    other.close()
    accepted.close()
    assert not await has_ended(waiting)
    server.close()
    assert await has_ended(waiting)
    assert waiting.result()


async def test_closing_server_socket_ends_event_streams_without_affecting_next_server(
    stack: ExitStack,
) -> None:
    IN_REQUEST.set(True)
    ended: list[str] = []
    for _ in range(2):
        server = listening(stack)
        waiting = await watch(server.getsockname())
        with process.STREAMS.opened(lambda: ended.append("open")):
            assert not ended
            server.close()
            await waiting
        with process.STREAMS.opened(lambda: ended.append("late")):
            assert ended == ["open", "late"]
        ended.clear()


async def test_closing_server_socket_is_detected_just_before_first_request(
    stack: ExitStack,
) -> None:
    server, listener = listening(stack), process.Listener()
    address = server.getsockname()
    waiting = asyncio.create_task(listener.end_streams_once_closed())
    assert not await has_ended(waiting)
    server.close()
    listener.note_connection({"server": address})
    assert await waiting is True


async def test_closing_server_socket_is_detected_even_if_descriptor_is_duplicated_or_reused(
    stack: ExitStack,
) -> None:
    server = listening(stack)
    stack.enter_context(server.dup())
    waiting = await watch(server.getsockname())
    os.dup2(listening(stack).fileno(), server.fileno())
    assert await has_ended(waiting)


@pytest.mark.parametrize("server", ["uvicorn", "gunicorn"])
async def test_waiting_for_server_unix_socket_to_close_ignores_node_socket(
    stack: ExitStack, server: str
) -> None:
    # Don't use `tmp_path`, which may be too long for the path of a Unix socket.
    directory = Path(stack.enter_context(TemporaryDirectory()))
    site, node = (listening(stack, directory / name) for name in ("site.sock", "node.sock"))
    path = site.getsockname()
    waiting = await watch((path, None) if server == "uvicorn" else tuple(path[:2]))
    node.close()
    assert not await has_ended(waiting)
    site.close()
    assert await has_ended(waiting)


@pytest.mark.parametrize("address", [None, ("127.0.0.1", 1), ("/no/such.sock", None)])
@pytest.mark.usefixtures("stack")
async def test_waiting_for_server_socket_to_close_returns_false_if_socket_is_not_found(
    address: object,
) -> None:
    assert (await watch(address)).result() is False


async def test_socket_search_does_not_make_blocking_sockets_non_blocking(stack: ExitStack) -> None:
    blocking = stack.enter_context(socket.socket())
    stack.callback(socket.setdefaulttimeout, socket.getdefaulttimeout())
    socket.setdefaulttimeout(5)
    await watch(("127.0.0.1", 1))
    assert os.get_blocking(blocking.fileno())
