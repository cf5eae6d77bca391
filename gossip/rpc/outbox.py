"""Sends the small messages between the processes of a node in groups."""

from collections import deque
from contextlib import suppress
from typing import Final

import msgspec
from websockets.asyncio.connection import Connection
from websockets.exceptions import ConnectionClosed

from gossip.rpc import calls
from gossip.runtime.tasks import Tasks

GROUP: Final = 64
"""Maximum messages in a group."""
GROUP_BYTES: Final = 4_194_304
"""Bytes that end a group. With one more batch it is still far below what the server accepts."""


class SendBuffer:
    """Sends the messages of one turn of the event loop together, because a group costs hardly more
    than one message. So the answers to writes of the same commit travel together.
    """

    def __init__(self, connection: Connection, tasks: Tasks) -> None:
        self._connection = connection
        self._tasks = tasks
        self._waiting: deque[msgspec.Raw] = deque()

    def put(self, message: calls.RpcRequest | calls.RpcResponse) -> None:
        """Send a message soon. If the connection breaks, its reader notices.

        Raises what `calls.encode` raises, such as `UnicodeEncodeError` for half a surrogate pair.
        """
        self._waiting.append(msgspec.Raw(calls.encode(message)))
        if len(self._waiting) == 1:
            self._tasks.start(self._send())

    async def _send(self) -> None:
        with suppress(ConnectionClosed):
            while self._waiting:
                await self._connection.send(calls.encode(self._take()))

    def _take(self) -> list[msgspec.Raw]:
        group: list[msgspec.Raw] = []
        size = 0
        while self._waiting and len(group) < GROUP and size < GROUP_BYTES:
            group.append(self._waiting.popleft())
            size += len(group[-1])
        return group
