"""Makes a token with a scope, and its table for the file that `GOSSIP_TOKENS_FILE` names."""

import re
import secrets
from argparse import ArgumentTypeError
from hashlib import sha256
from typing import Final

_NAME: Final = re.compile("[A-Za-z0-9_-]{1,64}")
"""TOML takes such a name without quotes."""

# The first line break ends the last line of a file that lacks one.
_TABLE: Final = """
[{name}]
sha256 = "{digest}"
read = []    # prefixes of keys; "" means all
write = []   # prefixes of keys; implies reading
send = []    # prefixes of topics
listen = []  # prefixes of topics; implies replying
tags = []    # names of tags that it may set
"""


def token_name(given: str) -> str:
    """Return the name of a token. Raises `ArgumentTypeError`."""
    if not _NAME.fullmatch(given):
        raise ArgumentTypeError("it must be 1 to 64 ASCII letters, digits, `-` or `_`")
    return given


def new_token(name: str) -> tuple[str, str]:
    """Return a new token, and a table that knows it by its hash and gives it no right yet."""
    # Hexadecimal, so that it never begins with a dash, as an option does.
    token = secrets.token_hex(32)
    return token, _TABLE.format(name=name, digest=sha256(token.encode()).hexdigest())
