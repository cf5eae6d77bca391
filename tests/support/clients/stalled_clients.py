"""Opens connections that never read their response, and measures what they cost a node."""

import re
import socket
import struct
from contextlib import suppress
from pathlib import Path

from tests.support.nodes.node_process import NodeProcess, cpu_seconds
from tests.support.waiting import eventually


def connect(port: int, request: bytes) -> socket.socket:
    """Connect and send as much of the request as the kernel accepts. Closing sends a TCP reset."""
    client = socket.socket()
    # Use a small window and small segments, so that the kernel buffers little of the response and
    # the node has to hold the rest.
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
    if request.startswith(b"GET"):
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 536)
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.settimeout(30)
    client.connect(("127.0.0.1", port))
    with suppress(ConnectionError):
        client.send(request)
    return client


def wait_until_idle(node: NodeProcess) -> None:
    used = [-1.0] * 10

    def rests() -> bool:
        used.append(cpu_seconds(node.pid))
        return used[-1] - used[-10] < 0.015

    eventually(node.client.is_ready)
    eventually(rests)


def peak(node: NodeProcess) -> int:
    found = re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{node.pid}/status").read_text())
    assert found is not None
    return int(found[1]) * 1_024
