"""Parses one entry in the export format, from a line of a file or of a batch of writes.

This is stricter than decoding an entry from a peer, because a person may have edited the line. An
entry without a `value` must have `"deleted": true`, and a field name that looks like a misspelling
is rejected. So is a value that would be rounded.
"""

from collections.abc import Collection
from typing import Final

import msgspec

from gossip.core.errors import EntryFault
from gossip.core.fields import MALFORMED, WireEntry
from gossip.core.helpers.spelling import closest_match
from gossip.core.limits import Limits
from gossip.core.replica.canonical_json import exact, refuse_repeated_names
from gossip.core.replica.entries import Entry
from gossip.core.wire.decoding import CAUSES, decode_entry

FIELDS: Final = WireEntry.__struct_encode_fields__
MAX_UNKNOWN_FIELDS: Final = 16
"""The maximum number of unknown fields in an entry. Checking each one for typos takes time."""
NO_VALUE: Final = "it has neither `value` nor `deleted`"

_KNOWN: Final = frozenset(FIELDS)
_SYNONYMS: Final = {
    "expiresAt": {"ttl", "expiresin", "expires", "expire", "expiry", "expiration", "lifetime"},
}
_decode_members = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


def decode_line(line: bytes, limits: Limits) -> Entry:
    """Parse and normalize one entry. Raises `EntryFault` with a message that says what to fix."""
    members = decode_members(line)
    check_names(members)
    if bytes(members.get("key", b""))[:1] != b'"':
        raise EntryFault("entry", CAUSES["key"])
    if "value" not in members and bytes(members.get("deleted", b"")) != b"true":
        raise EntryFault("entry", NO_VALUE)
    entry = decode_entry(line, limits)
    # An export has normalized values, so only an edited one needs this check.
    if entry.raw is not None and entry.raw != (given := bytes(members["value"])):
        exact(given, limits)
    return entry


def decode_members(text: bytes) -> dict[str, msgspec.Raw]:
    """Return the fields of a JSON object. Raises `EntryFault`, also if a name is repeated."""
    try:
        members = _decode_members(text)
    except MALFORMED as error:
        raise EntryFault("entry", f"it isn't a valid JSON object: {error}") from None
    refuse_repeated_names(text, msgspec.json.encode(members))
    return members


def check_names(names: Collection[str], *, strict: bool = False) -> None:
    """Raise `EntryFault` for a misspelled field name or, if `strict`, for any unknown name.

    More than `MAX_UNKNOWN_FIELDS` unknown names are an error even without `strict`.
    """
    others = [name for name in names if name not in _KNOWN]
    for count, name in enumerate(others):
        problem = f"`{name[:40]}` isn't a field of an entry"
        if right := closest_match(name, FIELDS, _SYNONYMS):
            unit = ", in milliseconds since 1970" if right == "expiresAt" else ""
            raise EntryFault("entry", f"{problem}: did you mean `{right}`{unit}?")
        if strict or count == MAX_UNKNOWN_FIELDS:
            raise EntryFault("entry", problem)
