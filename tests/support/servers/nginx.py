"""Runs nginx with the configuration from the manual, adapted to a test's ports and files."""

import grp
import os
import pwd
import re
import signal
import ssl
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support import system
from tests.support.child_process import ROOT, Process, start_process, stop_process
from tests.support.network.ports import free_ports
from tests.support.servers.certificate import certified
from tests.support.waiting import eventually

CONFIGURATION = ROOT / "docs" / "deployment" / "nginx.conf"
NAME = "node.example"

_MAIN = """
daemon off;
pid {directory}/pid;
error_log {directory}/error.log;
events {{}}
http {{
    access_log {directory}/access.log;
    client_body_temp_path {directory}/body;
    proxy_temp_path {directory}/proxy;
    fastcgi_temp_path {directory}/fastcgi;
    uwsgi_temp_path {directory}/uwsgi;
    scgi_temp_path {directory}/scgi;
    include {directory}/gossipnode.conf;
}}
"""


def below_a_path(text: str) -> str:
    """Prefix every `location` in the configuration with `/node1`, to serve a node at that path."""
    return re.sub(r"location ((?:= |\^~ )?)/", r"location \1/node1/", text)


class Nginx:
    """An nginx server on loopback that load-balances across the `upstream` ports.

    `edit` receives the text of the configuration, and returns the text to use.
    """

    def __init__(
        self,
        directory: Path,
        program: str,
        upstream: Sequence[int],
        edit: Callable[[str], str],
        configuration: Path = CONFIGURATION,
    ) -> None:
        self.plain_port, self.port = free_ports(2)
        self.certificate = certified(NAME, directory)
        self._directory = directory
        self._program = program
        self._process: Process | None = None
        (directory / "gossipnode.conf").write_text(edit(self._localised(configuration, upstream)))
        (directory / "nginx.conf").write_text(_MAIN.format(directory=directory))

    @property
    def trust(self) -> ssl.SSLContext:
        """A TLS context that trusts the server's certificate."""
        return ssl.create_default_context(cafile=str(self.certificate))

    def start(self) -> None:
        """Start the server and wait until it listens."""
        command = [self._program, "-p", str(self._directory), "-c", "nginx.conf"]
        if os.geteuid() == 0:
            # conda-forge's nginx defaults to the group `nobody`, which Debian doesn't have.
            command += ["-g", f"user nobody {grp.getgrgid(pwd.getpwnam('nobody').pw_gid).gr_name};"]
        self._process = start_process(command)
        eventually(self._listens)

    def stop(self) -> None:
        """Stop the server if it runs."""
        stop_process(self._process, signal.SIGTERM, 10)

    def errors(self) -> str:
        """The error log."""
        return (self._directory / "error.log").read_text()

    def _listens(self) -> bool:
        assert self._process is not None
        if self._process.poll() is not None:
            raise RuntimeError(self.errors())
        return (self._directory / "pid").exists()

    def _localised(self, configuration: Path, upstream: Sequence[int]) -> str:
        changed = []
        for line in configuration.read_text().splitlines():
            head = line.split()
            if head[:1] == ["listen"]:
                port = self.plain_port if line.strip(" ;").endswith("80") else self.port
                tls = " ssl" if "ssl" in head[-1] else ""
                changed += [] if "[::]" in line else [f"listen 127.0.0.1:{port}{tls};"]
            elif line.lstrip().startswith("server 127.0.0.1:3001"):
                changed += [line.replace("3001", str(port)) for port in upstream]
            elif not line.lstrip().startswith("server 127.0.0.1:"):
                changed.append(line)
        text = "\n".join(changed)
        for file in ("/etc/ssl/node.example.pem", "/etc/ssl/node.example.key"):
            assert file in text
            text = text.replace(file, str(self.certificate))
        return text


@contextmanager
def nginx(
    upstream: Sequence[int],
    edit: Callable[[str], str] = str,
    program: str = "",
    configuration: Path = CONFIGURATION,
) -> Iterator[Nginx]:
    """Run a server during the block. Skips the test if nginx is missing."""
    program = program or system.program("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
    with TemporaryDirectory(prefix="nginx-") as directory:
        # If the test runs as root, nginx's workers run as another user.
        Path(directory).chmod(0o755)
        server = Nginx(Path(directory), program, upstream, edit, configuration)
        try:
            server.start()
            yield server
        finally:
            server.stop()
