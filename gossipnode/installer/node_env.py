"""Reads and extends `node.env`, which has the settings of an installed node."""

import re
from collections.abc import Mapping
from typing import Final

from gossipnode.installer import Refusal
from gossipnode.installer.places import SETTINGS

_LINE: Final = re.compile(
    r"""\s*(?:#.*)?|([A-Z0-9_]+)=('[^']*'|"[^"$`\\]*"|[][\w.,:/@%=+?-]*)\s*""", re.ASCII
)
"""Matches the lines that mean the same to systemd and to a shell.

For example, systemd makes a comment part of the value before it, and a shell cuts off an unquoted
value at an `&`.
"""


def read() -> dict[str, str]:
    """Return the installed node's variables. Raises `OSError` or `Refusal`."""
    return parse(SETTINGS.read_text("utf-8", "surrogateescape"))


def parse(text: str) -> dict[str, str]:
    """Return the variables as systemd reads them, or raise `Refusal` for an ambiguous line."""
    # systemd would ignore the variable that follows a byte order mark.
    if text.startswith("\ufeff") or "\0" in text:
        raise Refusal(f"Save {SETTINGS} as UTF-8 without a byte order mark (BOM).")
    variables, previous = {}, ""
    for number, line in enumerate(text.split("\n"), 1):
        if not (found := _LINE.fullmatch(line)):
            raise Refusal(
                f"Write line {number} of {SETTINGS} as NAME='value', in single quotes. Give a"
                " comment its own line."
            )
        if name := found[1]:
            # Before version 254, systemd continues a comment after a backslash.
            if previous.endswith("\\"):
                raise Refusal(f"Remove the backslash that ends line {number - 1} of {SETTINGS}.")
            variables[name] = found[2][1:-1] if found[2].startswith(("'", '"')) else found[2]
        previous = line
    return variables


def extended(text: str, added: Mapping[str, str]) -> str:
    """Return the text with these variables at its end, and without earlier lines that set them."""
    kept = [line for line in text.split("\n") if line.partition("=")[0] not in added]
    if kept[-1] == "":
        kept.pop()
    return "\n".join([*kept, *(f"{name}='{value}'" for name, value in added.items()), ""])


def loopback(host: str) -> str:
    """Return the address at which this machine reaches a node that listens on `HOST`."""
    host = host.strip("[] ")
    return {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)  # noqa: S104


def netloc(host: str, port: int | str) -> str:
    """Return a host and a port as they appear in a URL."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
