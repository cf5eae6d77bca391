"""Runs Serf agents on the loopback interface, and talks to them through Serf's RPC protocol."""

import asyncio
import gzip
import os
import shutil
import subprocess
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Self

import msgpack

from tests.benchmarks.nodes import PATIENCE
from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import ROOT

UNPACKED = ROOT / ".programs" / "serf" / "usr" / "bin"
"""The directory of the program if Debian's package was unpacked in the checkout, not installed."""


def program() -> Path:
    """Return the path of `serf`. Raise `FileNotFoundError` with advice if it is missing."""
    found = shutil.which("serf", path=os.pathsep.join([str(UNPACKED), *os.get_exec_path()]))
    if found is None:
        raise FileNotFoundError(
            "the comparison with Serf needs the `serf` program, which is missing. Run `make serf`"
            " to unpack Debian's package into the checkout, or put the program on PATH."
        )
    return Path(found)


def version() -> str:
    """Return Serf's version.

    Prefer the version of Debian's package, because its 0.9.4 build reports itself as 0.8.2-dev.
    """
    changelog = program().resolve().parent.parent / "share/doc/serf/changelog.Debian.gz"
    if changelog.exists():
        return gzip.decompress(changelog.read_bytes()).split()[1].decode().strip("()")
    return subprocess.check_output([program(), "version"], text=True).splitlines()[0].split()[-1]


class Rpc:
    """A persistent connection to an agent, which carries one command or one stream at a time.

    Each request and response consists of a MessagePack header and, for some commands, a body.
    """

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        # Serf encodes binary IP addresses as strings, which aren't always valid UTF-8.
        self._unpacker = msgpack.Unpacker(unicode_errors="replace")
        self._sequence = 0

    @classmethod
    async def open(cls, port: int) -> Self:
        """Connect to an agent's RPC port, and complete the handshake."""
        rpc = cls(*await asyncio.open_connection("127.0.0.1", port))
        await rpc.command("handshake", {"Version": 1})
        return rpc

    async def command(self, name: str, body: object = None) -> None:
        """Send a command, and wait until the agent has accepted it."""
        self._sequence += 1
        header = msgpack.packb({"Command": name, "Seq": self._sequence})
        self._writer.write(header if body is None else header + msgpack.packb(body))
        await self._header()

    async def query(self, name: str) -> Any:
        """Send a command that has no arguments, and return the body of the response."""
        await self.command(name)
        return await self._next()

    async def record(self) -> Any:
        """Wait for the next record after a `stream` or `monitor` command."""
        await self._header()
        return await self._next()

    def close(self) -> None:
        """Close the socket."""
        self._writer.close()

    async def _header(self) -> None:
        if error := (await self._next())["Error"]:
            raise RuntimeError(f"Serf returned an error: {error}")

    async def _next(self) -> Any:
        while True:
            with suppress(msgpack.OutOfData):
                return self._unpacker.unpack()
            if not (data := await self._reader.read(65_536)):
                raise EOFError("the Serf agent closed the connection")
            self._unpacker.feed(data)


class Agent:
    """A `serf agent` process with the default settings. It keeps its ports when it restarts."""

    def __init__(self, name: str, directory: Path, join: Agent | None) -> None:
        self.name = name
        self.port, self.rpc_port = free_ports(2)
        self._output = directory / f"{name}.log"
        self._join = () if join is None else (f"-join=127.0.0.1:{join.port}",)
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        """The process ID."""
        assert self._process is not None, "the agent was not started"
        return self._process.pid

    async def start(self) -> None:
        """Start the process, and wait until its RPC port responds."""
        addresses = f"-bind=127.0.0.1:{self.port}", f"-rpc-addr=127.0.0.1:{self.rpc_port}"
        with self._output.open("ab") as output:
            self._process = subprocess.Popen(  # noqa: ASYNC220 (nothing is being timed)
                [program(), "agent", f"-node={self.name}", *addresses, *self._join],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        async with asyncio.timeout(PATIENCE):
            while self._process.poll() is None:
                with suppress(OSError, EOFError), closing(await self._connect()):
                    return
        raise RuntimeError(f"the Serf agent exited:\n{self._output.read_text()[-4_000:]}")

    def kill(self) -> None:
        """Kill the process if it is running or paused."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    async def _connect(self) -> Rpc:
        await asyncio.sleep(0.05)
        return await Rpc.open(self.rpc_port)
