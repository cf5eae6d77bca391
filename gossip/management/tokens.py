"""Generates a scoped API token, and the TOML table to add to `GOSSIP_TOKENS_FILE`."""

import re
import secrets
from argparse import ArgumentTypeError
from hashlib import sha256
from typing import Final

_NAME: Final = re.compile("[A-Za-z0-9_-]{1,64}")
"""Matches a valid token name. These characters need no quotes in a TOML table header."""

# The table starts with a line break, in case it is appended to a file without a final newline.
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
    """Validate a token name for argparse. Raises `ArgumentTypeError` if it is invalid."""
    if not _NAME.fullmatch(given):
        raise ArgumentTypeError(
            "A token's name must be 1 to 64 ASCII letters, digits, `-` or `_`, such as web-1."
        )
    return given


def new_token(name: str) -> tuple[str, str]:
    """Return a new token, and a TOML table with the token's hash and no permissions yet."""
    # Use hexadecimal, so that the token never starts with a dash and looks like an option.
    token = secrets.token_hex(32)
    return token, _TABLE.format(name=name, digest=sha256(token.encode()).hexdigest())
