"""A WebSocket proxy that records the frames that two real nodes send to each other."""

import threading
from contextlib import suppress
from typing import Any, Self

import msgspec
from websockets.exceptions import ConnectionClosed, InvalidHandshake
from websockets.sync.client import connect
from websockets.sync.connection import Connection
from websockets.sync.server import ServerConnection, serve


class FrameRecorder:
    """Listens on a free loopback port, and forwards each connection to the node at `target`.

    Use it as a context manager. It can't read the encrypted frames of nodes with a cluster key.
    """

    def __init__(self) -> None:
        self._server = serve(self._accept, "127.0.0.1", 0, compression=None)
        self._thread = threading.Thread(target=self._server.serve_forever, daemon=True)
        self.url = f"ws://127.0.0.1:{self._server.socket.getsockname()[1]}/ws"
        self.target = ""
        """The WebSocket URL of the node behind the proxy. Set it before the first connection."""
        self.to_target: list[dict[str, Any]] = []
        self.from_target: list[dict[str, Any]] = []

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._thread.join()

    def _accept(self, caller: ServerConnection) -> None:
        # If the node isn't accepting connections yet, the caller will try again.
        with (
            suppress(OSError, InvalidHandshake),
            connect(self.target, compression=None, proxy=None) as target,
        ):
            replies = threading.Thread(
                target=_forward, args=(target, caller, self.from_target), daemon=True
            )
            replies.start()
            _forward(caller, target, self.to_target)
            replies.join()


def _forward(source: Connection, sink: Connection, recorded: list[dict[str, Any]]) -> None:
    with suppress(ConnectionClosed):
        for frame in source:
            recorded.append(msgspec.json.decode(frame))
            sink.send(frame)
    sink.close()
