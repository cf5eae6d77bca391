"""Reads `node.env`, which has the settings of an installed node."""

import re
from pathlib import Path
from typing import Final

SETTINGS: Final = Path("/etc/gossipnode/node.env")

_LINE: Final = re.compile(
    r"""\s*(?:#.*)?|([A-Z0-9_]+)=('[^']*'|"[^"$`\\]*"|[][\w.,:/@%=+?-]*)\s*""", re.ASCII
)
"""Matches the lines that mean the same to systemd and to a shell.

For example, systemd makes a comment part of the value before it, and a shell cuts off an unquoted
value at an `&`.
"""


class InvalidSettings(Exception):
    """The file has a line that might not be read as it was meant."""


def parse(text: str) -> dict[str, str]:
    """Return the variables as systemd reads them, or raise `InvalidSettings`."""
    # systemd would ignore the variable that follows a byte order mark.
    if text.startswith("\ufeff") or "\0" in text:
        raise InvalidSettings(f"Save {SETTINGS} as UTF-8 without a byte order mark (BOM).")
    variables = {}
    for number, line in enumerate(text.split("\n"), 1):
        if not (found := _LINE.fullmatch(line)):
            raise InvalidSettings(
                f"Write line {number} of {SETTINGS} as NAME='value', in single quotes. Give a"
                " comment its own line."
            )
        if name := found[1]:
            variables[name] = found[2][1:-1] if found[2].startswith(("'", '"')) else found[2]
    return variables


def read() -> dict[str, str]:
    """Return the installed node's variables. Raises `OSError` or `InvalidSettings`."""
    return parse(SETTINGS.read_text("utf-8", "surrogateescape"))
