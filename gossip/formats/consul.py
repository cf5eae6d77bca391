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
    """Return True if this text is JSON for anything other than a string.

    Any other text is stored as a string, so the caller needn't read the key's current value.
    """
    try:
        return not exact(text.encode(), _LIMITS).startswith(b'"')
    except EntryFault as fault:
        return fault.reason in {"value-inexact", "depth"}


def value_to_store(key: str, text: str, current: bytes | None) -> bytes:
    """Return the JSON to store for `text`. `current` is the key's JSON, or None if it has no value.

    The result is a string, unless the key holds other JSON and `text` is ambiguous. In that case,
    this raises `EntryFault` if the JSON wouldn't be read back as exactly `text`. Storing a string
    instead would turn `false` with a final newline into a value that programs treat as true.
    """
    if current is None or current.startswith(b'"') or not is_ambiguous(text):
        return msgspec.json.encode(text)
    problem = f"The key {key!r} holds JSON, and the new value wouldn't be read back as it was sent"
    try:
        stored = exact(text.encode(), _LIMITS)
    except EntryFault as fault:
        raise EntryFault(fault.reason, f"{problem}: {fault}", key) from None
    if stored != text.encode():
        remedy = f"Send exactly this text, without a final newline: {stored.decode()}"
        raise EntryFault("value-inexact", f"{problem}. {remedy}", key)
    return stored
