"""Writes and deletes that continue while the nodes of a cluster are upgraded."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.clients.background_writes import Traffic
from tests.support.clients.node_client import Client


class UpgradeTraffic(Traffic):
    """Like `Traffic`, but also deletes keys on one node immediately after setting them on another.

    Such a delete may arrive before the key does, and must still take effect on every node.
    """

    def __init__(self, clients: list[Client], pause: float = 0.03) -> None:
        super().__init__(clients, pause)
        self.quickly_deleted: set[str] = set()
        """The keys that were deleted immediately. No node may have them in the end."""

    @contextmanager
    def replacing(self, client: Client) -> Iterator[None]:
        """Send no requests to this node while the block replaces its code."""
        with self._lock:
            self.clients = [each for each in self.clients if each is not client]
        yield
        with self._lock:
            self.clients = [*self.clients, client]

    def _write(self, number: int, client: Client) -> None:
        super()._write(number, client)
        others = [each for each in self.clients if each is not client]
        key = f"brief/{number:05}"
        if others and number % 3 == 0 and client.post(key, number).status == 201:
            self.expected[key] = number
            # The response is 404 if the key hasn't arrived, but the delete still takes effect.
            if self._random.choice(others).delete(key).status in {200, 404}:
                del self.expected[key]
                self.quickly_deleted.add(key)
