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
    """One WebSocket connection, from either end."""

    dialed: str | None
    """The URL that was dialed; None for an inbound connection."""

    def send(self, text: str) -> None:
        """Send one text frame, or nothing if the connection is gone. Never waits."""

    def close(self) -> None:
        """Begin to close."""


class Connections:
    """The mapped sockets. A double sends on these only, except for answers."""

    def __init__(self) -> None:
        self._mapped: dict[str, Socket] = {}

    def __len__(self) -> int:
        return len(self._mapped)

    def __contains__(self, endpoint: Any) -> bool:
        return isinstance(endpoint, str) and endpoint in self._mapped

    def get(self, endpoint: Any) -> Socket | None:
        return self._mapped.get(endpoint) if isinstance(endpoint, str) else None

    def opened(self, url: str, socket: Socket) -> None:
        """Map a dialed socket under its URL, in place of any other."""
        self._mapped[url] = socket

    def came_in(self, endpoint: str, socket: Socket) -> None:
        """Map an inbound socket, unless its endpoint is mapped already."""
        self._mapped.setdefault(endpoint, socket)

    def never_opened(self, url: str) -> None:
        """Unmap the URL of a failed dial, even if another socket is mapped there."""
        self._mapped.pop(url, None)

    def closed(self, socket: Socket) -> None:
        """Unmap the URL of a closed socket that was dialed, or all endpoints of an inbound one.

        The URL is unmapped even if another socket is mapped there.
        """
        if socket.dialed is not None:
            self._mapped.pop(socket.dialed, None)
        else:
            self._mapped = {url: held for url, held in self._mapped.items() if held is not socket}

    def sockets(self, *, besides: Socket | None = None) -> list[Socket]:
        """The mapped sockets except one, each as often as it is mapped."""
        return [socket for socket in self._mapped.values() if socket is not besides]
