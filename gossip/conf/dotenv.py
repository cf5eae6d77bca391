"""Finds the node's variables in a `.env` file, to warn that the node doesn't load that file."""

import codecs
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from gossip.conf.variables import CLIENT_VARIABLES

_ASSIGNMENT: Final = re.compile(
    r"^[ \t]*(?:export[ \t]+)?(GOSSIP_\w{1,60}|PORT)[ \t]*=[ \t]*([^\s#]+)", re.MULTILINE
)
"""Matches a line of `.env` that gives `PORT` or a `GOSSIP_` variable a value."""
_DOTENV_BYTES: Final = 1_048_576


def dotenv_assignments(cwd: Path) -> dict[str, str]:
    """Return `PORT` and the `GOSSIP_` variables in `.env`, with the first word of each value.

    This is only accurate enough for warnings. The node never takes its settings from that file.
    """
    text = ""
    # Read only a regular file. `.env` may also be a virtual environment's directory, or a named
    # pipe, which would block.
    with suppress(OSError):
        if (file := cwd / ".env").is_file():
            with file.open("rb") as opened:
                data = opened.read(_DOTENV_BYTES)
            is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
            # A UTF-16 file may have no byte-order mark. Removing the zero bytes makes its ASCII
            # variable names readable anyway.
            text = data.decode("utf-16" if is_wide else "utf-8-sig", "replace").replace("\0", "")
    return dict(_ASSIGNMENT.findall(text))


def unread_dotenv(environ: Mapping[str, str], cwd: Path) -> str | None:
    """Return a warning if `.env` sets `GOSSIP_` variables for the node that `environ` lacks."""
    # Don't warn about `PORT`, which may be meant for another program.
    names = sorted(dotenv_assignments(cwd).keys() - environ.keys() - CLIENT_VARIABLES - {"PORT"})
    if not names:
        return None
    listed = ", ".join(names[:4]) + (f" and {len(names) - 4} more" if names[4:] else "")
    return (
        f"The node doesn't read .env, so it ignores {listed} in that file. Run `set -a; . ./.env;"
        " set +a` to load the file into your shell, and then start the node again."
    )
