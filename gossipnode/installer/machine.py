"""Finds out what `plan` needs to know about this machine, without changing anything."""

import errno
import os
import pwd
import shutil
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from gossip.utils.socket_owner import listener
from gossipnode.installer import systemd
from gossipnode.installer.node_env import loopback
from gossipnode.installer.places import CHECKOUT, SERVICE, UNITS, USER, WATCH
from gossipnode.installer.systemd import output


class Machine:
    """The machine that the installer runs on. Tests replace it with a description of another."""

    variables = staticmethod(systemd.variables)
    has_program = staticmethod(shutil.which)

    def __init__(self) -> None:
        self.is_root = os.geteuid() == 0
        self.has_systemd = Path("/run/systemd/system").is_dir()
        self.directory = Path.cwd()
        self.root_owns_checkout = self.directory.stat().st_uid == 0
        self.name = socket.gethostname()
        self.python = Path(sys.executable).resolve()

    def others_can_read_checkout(self) -> bool:
        paths = (CHECKOUT / name for name in _git("ls-files", "-z").split("\0"))
        return all(path.stat().st_mode & 0o004 for path in paths if path.exists())

    def units_can_run_python(self) -> bool:
        # `--wait` would need D-Bus. Without it, `systemd-run` still waits for a oneshot service.
        sandbox = "Type=oneshot", "User=nobody", "ProtectHome=yes", "PrivateTmp=yes"
        command = ["systemd-run", "--quiet", "--collect", *(f"-p{each}" for each in sandbox)]
        return not subprocess.call([*command, self.python, "-c", "pass"])  # noqa: S603

    def is_link(self, path: Path) -> bool:
        return path.is_symlink()

    def read(self, path: Path) -> str | None:
        """Return the text of a file, or None if there is no such file."""
        return path.read_text("utf-8", "surrogateescape") if path.is_file() else None

    def is_shipped(self, path: Path) -> bool:
        """Return True if some release has a file with exactly this content."""
        return _git("cat-file", "-t", _git("hash-object", path).strip()) == "blob\n"

    def processes(self) -> list[str]:
        """Return the units of the node's web processes and workers, if enabled or running."""
        units = {*systemd.enabled(), *systemd.enabled("multi-user.target"), *systemd.running()}
        if str(WATCH) in (self.read(UNITS / SERVICE) or ""):
            units.discard(SERVICE)
        return sorted(unit for unit in units if systemd.has_port(unit) or "-worker@" in unit)

    def own_address(self, host: str) -> str | None:
        """Return the IP address of `host`, if it belongs to one of this machine's interfaces."""
        with suppress(OSError, UnicodeError):
            address = str(socket.getaddrinfo(host, None)[0][4][0])
            if output("ip", "route", "get", address).startswith("local"):
                return address
        return None

    def addresses(self) -> str:
        return output("hostname", "-I").strip()

    def is_taken(self, host: str, port: str) -> bool:
        """Return True if a program other than the installed node has this address."""
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            socket.create_server((host.strip("[]"), int(port)), family=family).close()
        except OSError as error:
            is_in_use = error.errno == errno.EADDRINUSE
            return is_in_use and not (systemd.running() and is_node(host, port, family))
        except ValueError, OverflowError:
            pass  # The node's own check names an invalid PORT.
        return False


def _git(*arguments: object) -> str:
    """Return Git's output. If the checkout is an unpacked archive, there may be no Git."""
    return output("git", *arguments) if shutil.which("git") else ""


def is_node(host: str, port: str, family: int = socket.AF_UNSPEC) -> bool:
    """Return True if the node's user listens at this `HOST` and `PORT`."""
    with suppress(OSError, KeyError, ValueError):
        address = socket.getaddrinfo(loopback(host), None, family)[0][4][0]
        return listener(str(address), int(port)) == pwd.getpwnam(USER).pw_uid
    return False
