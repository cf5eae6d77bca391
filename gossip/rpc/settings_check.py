"""Compares the settings of the worker with those of another process.

The other process sends digests of its settings, the worker responds with its own, and both log the
names of the settings that differ. The worker's health check shows a warning until the settings
match or the connection closes, for example because either process exits.

While the settings differ, the comparison is repeated, because the operator may correct a file that
they are read from. The other process runs `follow`, and the worker runs `serve`.
"""

import asyncio
import os
import socket
from collections.abc import Iterable
from contextlib import suppress
from typing import Final, Protocol

import msgspec
from websockets.asyncio.connection import Connection
from websockets.exceptions import ConnectionClosed

from gossip.conf import NodeSettings
from gossip.conf.variables import Digests, differing, engine_digests
from gossip.core.errors import Unavailable
from gossip.core.health import Problem
from gossip.logs.logger import get_logger
from gossip.rpc import protocol
from gossip.runtime.config_reload import RELOAD_INTERVAL
from gossip.runtime.problems import register_problems, unregister_problems
from gossip.runtime.tasks import in_thread

_ADVICE: Final = (
    "Two processes of this node have different values for these settings. Only the values of the"
    " process that runs the node apply. Give all of its processes the same values, and restart"
    " those that you change."
)

_log = get_logger()


class Upstream(Protocol):
    """The part of the `RpcClient` interface that `follow` uses."""

    @property
    def session(self) -> object | None: ...
    async def wait_connected(self, within: float | None) -> None: ...
    async def connect(self, path: str) -> Connection: ...


class _Profile(msgspec.Struct, frozen=True):
    process: str
    digests: Digests


async def follow(upstream: Upstream, settings: NodeSettings) -> None:
    """Compare these settings with those of whichever process runs the engine, until cancelled."""
    while True:
        await upstream.wait_connected(None)
        session = upstream.session
        # Ignore connection errors, because the loop connects again.
        with suppress(Unavailable, ConnectionClosed, msgspec.DecodeError):
            connection = await upstream.connect(protocol.SETTINGS)
            try:
                names = await _ask(connection, settings, ())
                while upstream.session is session:
                    await asyncio.sleep(RELOAD_INTERVAL)
                    names = names and await _ask(connection, settings, names)
            finally:
                protocol.abort(connection)
        if upstream.session is session:
            await asyncio.sleep(RELOAD_INTERVAL)


async def _ask(connection: Connection, settings: NodeSettings, known: Iterable[str]) -> list[str]:
    ours = await _send(connection, settings)
    return _compare(ours, await connection.recv(decode=False), known)


async def serve(settings: NodeSettings, connection: Connection) -> None:
    """Compare the worker's settings with those of the process on this connection.

    The health check reports any differences until they are fixed or the connection closes.
    """
    names: list[str] = []

    def problems() -> tuple[str, ...]:
        detail = f"the processes of this node differ in {', '.join(names)}"
        return (Problem.SETTINGS.reason(detail),) if names else ()

    register_problems(problems)
    try:
        while True:
            theirs = await connection.recv(decode=False)
            names = _compare(await _send(connection, settings), theirs, names)
    finally:
        unregister_problems(problems)


async def _send(connection: Connection, settings: NodeSettings) -> Digests:
    ours = await in_thread(lambda: engine_digests(settings))
    await connection.send(protocol.encode(_Profile(f"{socket.gethostname()}:{os.getpid()}", ours)))
    return ours


def _compare(ours: Digests, message: bytes, known: Iterable[str]) -> list[str]:
    """Return the names of the settings that differ between this process and the other one.

    Log the names if at least one is new. `known` has the names from the previous comparison.
    """
    theirs = msgspec.msgpack.decode(message, type=_Profile)
    names = differing(ours, theirs.digests)
    if set(names).difference(known):
        _log.warning("settings_differ", names=",".join(names), other=theirs.process, detail=_ADVICE)
    return names
