"""Hides secrets in error messages, in case an operator has put one in the wrong variable.

A secret can look like anything, so a long word is shown only if it looks like a number, an address,
a file name or an unexpanded `$VARIABLE`. That hides some harmless values too, but the message still
includes the name of the variable.
"""

import re
from pathlib import Path
from typing import Final

HIDDEN: Final = "***"

_LONG_WORD: Final = re.compile(r"[^\s,=]{16,}")
_HARMLESS: Final = re.compile(
    r"""
      ^\d+$ | :// | (\.[a-z]{2,8}|:\d{1,5})($|[:/])         # a number, a URL, a file or a host
    | ^\$(\{\w+\}|[A-Z_]+)$                                 # a variable that was not expanded
    | ^(?=.*[/.])[~/.]*([a-z\d]{1,15}([-_./]+|$))+$         # a path or a network of short words
    | ^([\da-f]{0,4}:){2,8}[\da-f]{0,4}/\d+$                # a network of IPv6
    """,
    re.VERBOSE,
)
_FILE_NAME: Final = re.compile(r"[a-z]{1,15}(_[a-z]{1,15})+")
"""Matches file names such as `gossip_cluster_keys`, which are typical of container secrets."""


def without_secrets(text: str) -> str:
    """Return the text with `HIDDEN` for each long word that doesn't look harmless."""
    return _LONG_WORD.sub(lambda it: it[0] if _HARMLESS.search(it[0]) else HIDDEN, text)


def named_file(variable: str, path: Path) -> str:
    """Format `VARIABLE=path` for a message, hiding any nonexistent part that looks like a secret.

    An operator may have set the variable to a file's content, such as a key, instead of its path.
    """
    # Find the longest part of the path that exists.
    there = next((each for each in (path, *path.parents) if each.exists()), Path())
    missing = str(path.relative_to(there))
    # Hide text that contains an @, because it may be a URL with a password.
    hidden = "@" in missing or not (
        without_secrets(missing) == missing or _FILE_NAME.fullmatch(missing)
    )
    return f"{variable}={there / HIDDEN if hidden else path}"
