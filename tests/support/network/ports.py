"""Free ports for test servers, which no other process takes before the server starts.

The kernel gives outgoing connections, and servers that ask for port 0, any port of its ephemeral
range. So a free port of that range may be in use before a server has started. These ports are
below the range, in a block that belongs to this process while it runs.
"""

import socket
from contextlib import suppress
from functools import cache
from itertools import cycle, islice
from pathlib import Path

BLOCK = 1_000
"""The number of ports in a block. They are handed out in rotation, to delay reuse."""
LOWEST = 11_000
"""The start of the first block, above usual servers and 10080, which browsers refuse to open."""


class Block:
    """A range of ports that is reserved for one test process.

    A process reserves the block by binding its first port. The kernel releases that port when the
    process exits, even after a crash.
    """

    def __init__(self, end: int | None = None) -> None:
        """Take the first free block below `end`, by default the start of the ephemeral ports."""
        for first in range(LOWEST, (end or ephemeral_from()) - BLOCK + 1, BLOCK):
            with suppress(OSError):
                self._guard = _bound(first)
                break
        else:
            raise RuntimeError(f"all blocks of ports from {LOWEST} are held by other processes")
        self.ports = range(first + 1, first + BLOCK)
        self._turn = cycle(self.ports)

    def row(self, count: int) -> range:
        """Return `count` consecutive free ports."""
        found = range(0)
        for port in islice(self._turn, BLOCK):
            if not _is_free(port):
                found = range(0)
            elif port == found.stop:
                found = range(found.start, port + 1)
            else:
                found = range(port, port + 1)
            if len(found) == count:
                return found
        raise RuntimeError(f"no {count} free ports in a row from {self.ports.start}")

    def release(self) -> None:
        """Free the block for other processes."""
        self._guard.close()


def free_port() -> int:
    """A port on which nobody listens."""
    return free_row(1).start


def free_ports(count: int) -> list[int]:
    """Different ports on which nobody listens."""
    return [free_port() for _ in range(count)]


def free_row(count: int) -> range:
    """Consecutive ports on which nobody listens."""
    return _ours().row(count)


def ephemeral_from() -> int:
    """The lowest port of the kernel's ephemeral range."""
    try:
        return int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    except FileNotFoundError:
        # This is the default on Linux. The range on macOS starts higher, so it is safe there too.
        return 32_768


@cache
def _ours() -> Block:
    return Block()


def _is_free(port: int) -> bool:
    try:
        _bound(port).close()
    except OSError:
        return False
    return True


def _bound(port: int) -> socket.socket:
    sock = socket.socket()
    try:
        sock.bind(("127.0.0.1", port))
    except OSError:
        sock.close()
        raise
    return sock
