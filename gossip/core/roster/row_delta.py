"""Shortens membership updates by leaving out the member record, which peers already have.

A membership entry (row) contains a member's signed record. A suspicion repeats that record
unchanged, and a refutation changes only its incarnation. Both are therefore sent as a *delta*: a
row whose value is only the signature. The receiver rebuilds the row from its own copy of the
record, even if it has missed an earlier refutation. A receiver without the record drops the delta,
and receives the full row later through anti-entropy.
"""

import re
from functools import lru_cache

import msgspec

from gossip.core.errors import EntryFault
from gossip.core.fields import to_json
from gossip.core.limits import Limits
from gossip.core.members.record import SIGNATURE_LENGTH
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from gossip.core.roster.member import Verdict, incarnation_of, verdict_of
from gossip.core.wire.decoding import decode_entry
from gossip.core.wire.encoding import encode_entry

_LIMITS = Limits()
_RECORD = b'{\\"'
"""The bytes that start a record's JSON inside an encoded row. A delta doesn't contain them."""
# Finds the incarnation field in a record's JSON. The pattern can't match inside a string value such
# as a tag, because quotes are escaped there.
_incarnation = re.compile(r'"incarnation":\d+')
_CACHE_SIZE = 256
"""The size of the caches of decoded and restored deltas. Caching helps because each delta arrives
from several peers. The caches are small because their contents haven't been verified yet."""


def _sealed(row: Entry) -> str:
    """Return the value of a row as text: the signature, followed by the record."""
    return str(msgspec.json.decode(row.raw or b'""'))


def to_delta(row: Entry, before: Entry | None) -> bytes | None:
    """Encode a member row without its record, or return None if peers need the full row.

    `before` is the previous row, which peers are assumed to have.
    """
    if before is None:
        return None
    sealed, known = _sealed(row), _sealed(before)
    if _renewed(known, row) != sealed[SIGNATURE_LENGTH:]:
        return None
    # Keep the timestamp unless the row says that the member is alive. The receiver uses the age of
    # a suspicion to decide whether the member gets extra time to refute it.
    timestamp = 0 if verdict_of(row) is Verdict.ALIVE else row.timestamp
    signature = to_json(sealed[:SIGNATURE_LENGTH])
    return encode_entry(Entry(row.key, row.version, signature, row.expires_at, timestamp))


def _renewed(sealed: str, row: Entry) -> str:
    """Return the JSON of a signed record, with its incarnation replaced by that of `row`."""
    return _incarnation.sub(f'"incarnation":{incarnation_of(row)}', sealed[SIGNATURE_LENGTH:])


def from_delta(text: bytes, rows: StateMap) -> bytes:
    """Expand a delta to a full member row, using our copy of the record in `rows`.

    A full row is returned unchanged. Raises `EntryFault` if we don't have the record.
    """
    if _RECORD in text:
        return text
    if (held := rows.get(_decode(text).key)) is None:
        raise EntryFault("record")
    return _restore(text, held)


@lru_cache(maxsize=_CACHE_SIZE)
def _decode(text: bytes) -> Entry:
    return decode_entry(text, _LIMITS)


@lru_cache(maxsize=_CACHE_SIZE)
def _restore(text: bytes, held: Entry) -> bytes:
    row = _decode(text)
    sealed = _sealed(row) + _renewed(_sealed(held), row)
    return encode_entry(msgspec.structs.replace(row, raw=to_json(sealed)))
