"""Decides which JSON value to store for a Consul value, which is text without a type.

Consul's tools read the JSON value `false` and the string "false" as the same text. When a tool
writes that text back, through the API or an import, only the key's current value tells them apart.
"""

import msgspec

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.replica.canonical_json import exact

_LIMITS = Limits()


def is_ambiguous(text: str) -> bool:
    """Return True if a JSON value other than a string would be read as exactly this text.

    Any other text is stored as a string, so the caller needn't read the key's current value.
    """
    body = text.encode()
    try:
        return not body.startswith(b'"') and exact(body, _LIMITS) == body
    except EntryFault:
        return False


def value_to_store(text: str, current: bytes | None) -> bytes:
    """Return the JSON to store for `text`. `current` is the key's JSON, or None if it has no value.

    The result is a string, unless the key holds other JSON and `text` is ambiguous.
    """
    if current is not None and not current.startswith(b'"') and is_ambiguous(text):
        return text.encode()
    return msgspec.json.encode(text)
