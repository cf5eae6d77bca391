"""Asks systemd about the node's units. These calls also work on a machine without D-Bus."""

import os
import re
import shlex
import socket
import subprocess
from collections.abc import Mapping
from contextlib import suppress

from gossipnode.installer import Refusal, node_env
from gossipnode.installer.places import DATA, SERVICE, SETTINGS, UNITS


def output(*command: object) -> str:
    """Return the standard output of a command, even if it fails."""
    done = subprocess.run(list(map(str, command)), capture_output=True, check=False)  # noqa: S603
    return done.stdout.decode(errors="replace")


def run(*command: object) -> None:
    """Run a command, or raise `CalledProcessError`."""
    subprocess.run(list(map(str, command)), check=True)  # noqa: S603


def show(unit: str, *names: str) -> dict[str, str]:
    """Return these properties of a unit."""
    lines = output("systemctl", "show", f"--property={','.join(names)}", unit).splitlines()
    return dict.fromkeys(names, "") | dict(line.split("=", 1) for line in lines)


def set_status(text: str) -> None:
    """Show a text in `systemctl status`, which omits the log of a unit that waits to restart."""
    if address := os.environ.get("NOTIFY_SOCKET"):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            # systemd ignores a message of more than 4,096 bytes.
            manager.sendto(f"STATUS={' '.join(text.split())[-1000:]}".encode(), address)


def enabled(by: str = SERVICE) -> list[str]:
    """Return the node's units that start with the unit `by`."""
    return sorted(link.name for link in UNITS.glob(f"{by}.wants/gossipnode*.service"))


def running() -> list[str]:
    """Return the node's units that are running, or are being restarted."""
    options = "--plain", "--no-legend", "--state=active,activating,reloading"
    listed = output("systemctl", "list-units", *options, "gossipnode*.service")
    return [line.split()[0] for line in listed.splitlines()]


def has_port(unit: str) -> bool:
    """Return True if the unit runs a web process. `SERVICE` does so only in a single process."""
    return bool(re.match(r"gossipnode(\.|-(daphne|web)@)", unit))


def variables(unit: str, settings: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of a unit's process, including those from the operator's drop-ins."""
    words = shlex.split(show(unit, "Environment")["Environment"])
    given = dict(word.split("=", 1) for word in words) | dict(settings)
    files = output("systemctl", "show", "--value", "--property=EnvironmentFiles", unit)
    for file in re.findall(r"(.+) \(ignore_errors", files):
        # Only `node.env` has to be unambiguous, so skip the lines of other files that aren't.
        for line in output("cat", file).splitlines() if file != str(SETTINGS) else ():
            with suppress(Refusal):
                given |= node_env.parse(line)
    return with_defaults(unit, given)


def with_defaults(unit: str, given: Mapping[str, str]) -> dict[str, str]:
    """Add the variables that the unit's file sets, because it may not be installed yet."""
    port = re.search(r"@(\d+)\.", unit) if has_port(unit) else None
    defaults = {"GOSSIP_DATA_DIR": str(DATA), "PORT": port[1] if port else "3001"}
    return dict(given) | {name: given.get(name) or value for name, value in defaults.items()}


def log(unit: str, match: str, last: int = 0) -> str:
    """Return what the processes of the units that match a pattern have printed.

    `match` is one more argument for journalctl. With `last`, return only that many final lines.
    """
    output("journalctl", "--sync")
    text = output("journalctl", "-q", "--output=cat", "--unit", unit, match, "_TRANSPORT=stdout")
    # Leave out our own requests, which would fill the end of Daphne's access log.
    lines = [line for line in text.splitlines() if not re.search('"GET /(readyz|healthz)"', line)]
    # With `--since`, the option `--lines` of systemd 252 would return the first lines.
    return "\n".join(lines[-last:])
