"""Splits JSON documents that are very large, or that msgspec can't parse as a whole.

JavaScript accepts unpaired surrogates in strings, and deeper nesting than a recursive parser can
handle, so legacy nodes may store and send such values. Splitting a document first lets us parse its
entries one by one, and drop only the invalid ones.
"""

import re
from collections.abc import Callable, Iterator

import msgspec
from msgspec import Raw

from gossip.core.fields import MALFORMED

_STRING = rb'"[^"\\]*+(?:\\.[^"\\]*+)*+"'
"""Matches a JSON string. Without possessive quantifiers, matching would use about a hundred bytes
of memory per character."""
_structure = re.compile(_STRING + rb"|[\[\]{},]", re.DOTALL).finditer
_is_member = re.compile(rb"(%b)\s*:\s*(\{.*)\}" % _STRING, re.DOTALL).fullmatch
_has_surrogate = re.compile(rb"\\u[dD][89a-fA-F]").search

_MIN_ENTRY_BYTES = len('"a":{"version":1}')
"""The size in bytes of the smallest possible entry."""


def elements(text: bytes) -> Iterator[bytes]:
    """Yield the source text of each element of a JSON array, or each member of an object.

    The splitting is lazy so that it doesn't block the node. A legacy node sends all its data as one
    document, and a malicious document may have millions of elements.

    A valid entry takes at least `_MIN_ENTRY_BYTES` bytes, which limits how many entries `text` can
    hold. If there are more elements than that, yield `b""` and stop. The caller rejects `b""` as an
    invalid entry.
    """
    depth, start = 0, 1
    left = max(1, len(text) // _MIN_ENTRY_BYTES)
    for token in _structure(text):
        match token[0]:
            case b"{" | b"[":
                depth += 1
            case b"}" | b"]":
                depth -= 1
        if depth == (1 if token[0] == b"," else 0) and token[0] in (b",", b"]", b"}"):
            item = text[start : token.start()].strip()
            start = token.end()
            left -= 1
            if left < 0:
                yield b""
                return
            if item:
                yield item


def entry_of(member: bytes) -> bytes:
    """Convert an object member `"key":{…}` to an entry that has a `key` field.

    Returns empty bytes if the member's value isn't an object.
    """
    found = _is_member(member)
    return b'%b,"key":%b}' % (found[2], found[1]) if found else b""


def split_off_data[T](
    read: Callable[[bytes], T], text: bytes, closing: int
) -> tuple[T, Raw | None]:
    """Parse a JSON document with `read`, leaving out its `data` field if necessary.

    If parsing fails because of an unpaired surrogate or excessive nesting, retry with `data`
    replaced by `null`. This works only if `data` is an array or an object. `closing` is the number
    of closing brackets at the end of the document that aren't part of `data`.

    Returns the parsed document and the raw text of `data`. The text is None if no retry was needed.
    """
    try:
        return read(text), None
    except msgspec.ValidationError:
        raise
    except MALFORMED as fault:
        name = text.find(b'"data":')
        start, before = name + len(b'"data":'), len(text) - closing
        end = max(text.rfind(b"}", start, before), text.rfind(b"]", start, before)) + 1
        explained = isinstance(fault, RecursionError) or _has_surrogate(text)
        if not explained or name < 0 or text[start : start + 1] not in (b"[", b"{") or not end:
            raise
        return read(text[:start] + b"null" + text[end:]), Raw(text[start:end])
