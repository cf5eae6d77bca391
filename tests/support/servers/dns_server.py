"""Fake DNS servers, and replacement `/etc` files that are visible to only one process."""

import os
import shutil
import socket
import struct
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from tests.support.child_process import run_command

PORT = 53
_HEADER = struct.Struct("!6H")
_ANSWERED = 0x8180
_NO_SUCH_NAME = 0x8183
_A = 1


@cache
def available() -> bool:
    """Whether the test may mount files over `/etc` and listen on port 53."""
    if os.geteuid() != 0 or shutil.which("unshare") is None:
        return False
    asked = run_command(["unshare", "--mount", "true"], status=None)
    return asked.returncode == 0


def reading(directory: Path, **files: str) -> tuple[str, ...]:
    """Return a command prefix that runs the command with these files mounted over `/etc`.

    Pass `hosts` for the content of `/etc/hosts`, and `resolv_conf` for `/etc/resolv.conf`.
    """
    mounts = []
    for name, text in files.items():
        file = directory / name
        file.write_text(text)
        mounts.append(f"mount --bind '{file}' /etc/{name.replace('_', '.')}")
    script = " && ".join([*mounts, 'exec "$0" "$@"'])
    return ("unshare", "--mount", "sh", "-c", script)


@contextmanager
def silent_server(address: str) -> Iterator[None]:
    """A name server that receives questions and never answers."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((address, PORT))
        yield


@contextmanager
def name_server(address: str, names: Mapping[str, str]) -> Iterator[None]:
    """A name server that knows the IPv4 address of each of these names."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((address, PORT))
        serving = threading.Thread(target=_serve, args=(server, names))
        serving.start()
        try:
            yield
        finally:
            # An empty packet ends the thread.
            server.sendto(b"", (address, PORT))
            serving.join()


def _serve(server: socket.socket, names: Mapping[str, str]) -> None:
    while True:
        question, client = server.recvfrom(512)
        if not question:
            return
        server.sendto(_answer(question, names), client)


def _answer(question: bytes, names: Mapping[str, str]) -> bytes:
    """Answer one question (RFC 1035, section 4), and ignore its extensions."""
    number, *_ = _HEADER.unpack_from(question)
    end = question.index(b"\0", _HEADER.size) + 5
    asked, kind = question[_HEADER.size : end], question[end - 4 : end - 2]
    parts, rest = [], asked
    while size := rest[0]:
        parts.append(rest[1 : 1 + size].decode())
        rest = rest[1 + size :]
    address = names.get(".".join(parts).lower())
    if address is None:
        return _HEADER.pack(number, _NO_SUCH_NAME, 1, 0, 0, 0) + asked
    if int.from_bytes(kind) != _A:
        return _HEADER.pack(number, _ANSWERED, 1, 0, 0, 0) + asked
    record = struct.pack("!HHHIH4s", 0xC00C, _A, 1, 0, 4, socket.inet_aton(address))
    return _HEADER.pack(number, _ANSWERED, 1, 1, 0, 0) + asked + record
