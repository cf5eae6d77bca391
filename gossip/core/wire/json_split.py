"""Splits JSON texts that are long, or that our parser cannot read as a whole.

JavaScript accepts half of a surrogate pair in a string, and deeper nesting than a parser with a
stack can read. Legacy nodes accept texts with such values. So we read the parts one by one, and
drop only the bad ones.
"""

import re
from collections.abc import Callable, Iterator
from typing import TypeVar

import msgspec
from msgspec import Raw

from gossip.core.wire.fields import MALFORMED

T = TypeVar("T")

_STRING = rb'"[^"\\]*+(?:\\.[^"\\]*+)*+"'
"""Possessive quantifiers: otherwise each character takes a hundred bytes during a match."""
_structure = re.compile(_STRING + rb"|[\[\]{},]", re.DOTALL).finditer
_is_member = re.compile(rb"(%b)\s*:\s*(\{.*)\}" % _STRING, re.DOTALL).fullmatch
_has_surrogate = re.compile(rb"\\u[dD][89a-fA-F]").search

_SMALLEST = len('"a":{"version":1}')
"""Bytes of the smallest entry that a list may hold."""


def elements(text: bytes) -> Iterator[bytes]:
    """The elements of a JSON array, or the members of an object, each as its text.

    They are found one by one, as the caller iterates. The whole state of a legacy node is one text,
    and a hostile text may have millions of elements: neither may be split in one step. If a text
    has more elements than entries would fit, the iteration ends early, with an item that is no
    entry.
    """
    depth, start = 0, 1
    left = max(1, len(text) // _SMALLEST)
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
    """The entry in the member `"key":{…}` of an object, or an empty text for any other member."""
    found = _is_member(member)
    return b'%b,"key":%b}' % (found[2], found[1]) if found else b""


def read_apart(read: Callable[[bytes], T], text: bytes, closing: int) -> tuple[T, Raw | None]:
    """Read a text. If that fails because of its `data`, read the rest, and return the data apart.

    `closing`: how many brackets close after the data, which must be an array or an object.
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
