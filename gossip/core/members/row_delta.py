"""Delta encoding of rows: omits the record, which the other members already have.

A suspicion repeats the record of a member, and a refutation changes only the incarnation in it. So
both are sent with the signature alone, from which even a member that has missed a refutation can
restore the row. A member that lacks the record drops it, and gets the whole one by anti-entropy.
Releases up to 0.6 send a suspicion with an empty value.
"""

import re
from functools import lru_cache

import msgspec

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.members.member import Verdict, incarnation_of, verdict_of
from gossip.core.members.record import SIGNATURE
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from gossip.core.wire.decoding import decode_entry
from gossip.core.wire.encoding import encode_entry
from gossip.core.wire.fields import to_json

_LIMITS = Limits()
_RECORD = b'{\\"'
"""The beginning of a record within a row."""
# In a string of the record, the quotes would be escaped.
_incarnation = re.compile(r'"incarnation":\d+')
_CACHED = 256
"""Deltas that are kept decoded and restored, because each comes from several peers. They are few,
because nobody has checked their signatures yet."""


def _sealed(row: Entry) -> str:
    """Return the value of a row as text: the signature, followed by the record."""
    return str(msgspec.json.decode(row.value or b'""'))


def to_delta(row: Entry, before: Entry | None) -> bytes | None:
    """The text of a row without its record; None if the others lack that.

    `before`: the row that they have.
    """
    if before is None:
        return None
    sealed, known = _sealed(row), _sealed(before)
    if _renewed(known, row) != sealed[SIGNATURE:]:
        return None
    # The receiver of a verdict needs its time, to see whether it is late.
    timestamp = 0 if verdict_of(row) is Verdict.ALIVE else row.timestamp
    signature = to_json(sealed[:SIGNATURE])
    return encode_entry(Entry(row.key, row.version, signature, row.expires_at, timestamp))


def _renewed(sealed: str, row: Entry) -> str:
    """The record in this text, with the incarnation of a later row."""
    return _incarnation.sub(f'"incarnation":{incarnation_of(row)}', sealed[SIGNATURE:])


def from_delta(text: bytes, rows: StateMap) -> bytes:
    """The text of the same row with its record. Raises `EntryFault` if we lack that."""
    if _RECORD in text:
        return text
    if (held := rows.get(_decode(text).key)) is None:
        raise EntryFault("record")
    return _restore(text, held)


@lru_cache(maxsize=_CACHED)
def _decode(text: bytes) -> Entry:
    return decode_entry(text, _LIMITS)


@lru_cache(maxsize=_CACHED)
def _restore(text: bytes, held: Entry) -> bytes:
    row = _decode(text)
    signature, known = _sealed(row), _sealed(held)
    if not signature and incarnation_of(held) != incarnation_of(row):
        raise EntryFault("record")
    sealed = signature + _renewed(known, row) if signature else known
    return encode_entry(msgspec.structs.replace(row, value=to_json(sealed)))
