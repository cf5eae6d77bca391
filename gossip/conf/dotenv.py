"""Finds the node's variables in a `.env` file, to warn that the node doesn't load that file."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from gossip.conf.variables import CLIENT_VARIABLES
from gossip.core.errors import ConfigurationError
from gossip.stores.files import NOT_UTF8, decoded

_ASSIGNMENT: Final = re.compile(
    r"^[ \t]*(?:export[ \t]+)?(GOSSIP_\w{1,60}|PORT)[ \t]*=[ \t]*([^\s#]+)", re.MULTILINE
)
"""Matches a line of `.env` that gives `PORT` or a `GOSSIP_` variable a value."""
_DOTENV_BYTES: Final = 1_048_576


def dotenv_assignments(cwd: Path) -> dict[str, str]:
    """Return `PORT` and the `GOSSIP_` variables in `.env`, with the first word of each value.

    This is only accurate enough for warnings. The node never takes its settings from that file.
    Raises `ConfigurationError` if the file isn't UTF-8.
    """
    file = cwd / ".env"
    try:
        # Read only a regular file. `.env` may also be a virtual environment's directory, or a named
        # pipe, which would block.
        if not file.is_file():
            return {}
        with file.open("rb") as opened:
            return dict(_ASSIGNMENT.findall(decoded(opened.read(_DOTENV_BYTES))))
    except OSError:
        return {}
    except UnicodeError:
        raise ConfigurationError(f"Can't check .env for settings, because it {NOT_UTF8}") from None


def unread_dotenv(environ: Mapping[str, str], cwd: Path) -> str | None:
    """Return a warning if `.env` sets `GOSSIP_` variables for the node that `environ` lacks."""
    try:
        in_file = dotenv_assignments(cwd)
    except ConfigurationError as error:
        return str(error)
    # Don't warn about `PORT`, which may be meant for another program.
    names = sorted(in_file.keys() - environ.keys() - CLIENT_VARIABLES - {"PORT"})
    if not names:
        return None
    listed = ", ".join(names[:4]) + (f" and {len(names) - 4} more" if names[4:] else "")
    return (
        f"The node doesn't read .env, so it ignores {listed} in that file. Run `set -a; . ./.env;"
        " set +a` to load the file into your shell, and then start the node again."
    )
