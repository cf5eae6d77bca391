"""The map from gossip endpoints to sockets.

A real legacy (TypeScript) node manages its connections as follows:

- It sends on only one connection for each endpoint.
- When a connection that it opened closes, it removes that endpoint from the map, even if another
  connection to the same endpoint is still open.
- One second after an unknown ID joins, it opens a connection of its own to that peer. Every 30
  seconds, it also connects to each peer that has no connection in the map.
- If its own connection to a new peer fails, it also stops sending on the connection that the peer
  opened. A peer behind NAT therefore receives the data once, when it joins, and nothing afterwards.

`gossip.core.legacy.membership` describes how gossipnode works around this behavior.
"""

from typing import Any, Protocol


class Socket(Protocol):
    """One end of a WebSocket connection, whichever node opened it."""

    dialed: str | None
    """The URL that this node connected to, or None if the peer opened the connection."""

    def send(self, text: str) -> None:
        """Send one text frame without blocking. Do nothing if the connection has closed."""

    def close(self) -> None:
        """Start closing the connection, without waiting for it to close."""


class Connections:
    """Maps each peer's gossip endpoint (its WebSocket URL) to one socket.

    The fake node sends only on sockets in this map, except when it replies to a message.
    """

    def __init__(self) -> None:
        self._mapped: dict[str, Socket] = {}

    def __len__(self) -> int:
        return len(self._mapped)

    def __contains__(self, endpoint: Any) -> bool:
        return isinstance(endpoint, str) and endpoint in self._mapped

    def get(self, endpoint: Any) -> Socket | None:
        return self._mapped.get(endpoint) if isinstance(endpoint, str) else None

    def opened(self, url: str, socket: Socket) -> None:
        """Store an outbound socket under its URL, replacing any socket that is stored there."""
        self._mapped[url] = socket

    def came_in(self, endpoint: str, socket: Socket) -> None:
        """Store an inbound socket, unless the map already has a socket for this endpoint."""
        self._mapped.setdefault(endpoint, socket)

    def never_opened(self, url: str) -> None:
        """Remove the URL after a failed connection attempt, even if it maps to an open socket."""
        self._mapped.pop(url, None)

    def closed(self, socket: Socket) -> None:
        """Update the map after a socket has closed.

        For an outbound socket, remove its URL, even if that URL now maps to another socket. For an
        inbound socket, remove every endpoint that maps to it.
        """
        if socket.dialed is not None:
            self._mapped.pop(socket.dialed, None)
        else:
            self._mapped = {url: held for url, held in self._mapped.items() if held is not socket}

    def sockets(self, *, besides: Socket | None = None) -> list[Socket]:
        """Return the sockets in the map, once for each of their endpoints, omitting `besides`."""
        return [socket for socket in self._mapped.values() if socket is not besides]
