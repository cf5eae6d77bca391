"""Reads the keys, bodies and options of requests for the data.

These are functions, and no DRF parsers: `request.data` takes a body in chunks for an empty one, and
a value must stay the text that was sent. They raise DRF's exceptions or `EntryFault`.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any, TypeAlias, TypeVar
from urllib.parse import quote, unquote_to_bytes

import msgspec
from django.http import HttpRequest
from rest_framework.exceptions import ParseError, UnsupportedMediaType

from gossip.api.exceptions import BodyTooLarge, CompressedBody
from gossip.core.replica.values import depth_exceeds
from gossip.core.spelling import suggestion
from gossip.services import LIMITS
from gossip.utils.texts import Undecodable, utf8

ENVELOPE = 4_096
"""Bytes of a body besides the value: a key of 512 bytes takes 3,072 if each byte is escaped."""
MAX_BODY = LIMITS.value + ENVELOPE
NOT_JSON = "The body must have Content-Type: application/json"

T = TypeVar("T")
CopiesField: TypeAlias = int | float | str | msgspec.UnsetType
"""`copies` in a request. The services check its value."""

_is_count = re.compile(r"[0-9]{1,18}").fullmatch
_unknown_field = re.compile(r"unknown field `([^`]*)`").search
_unit = re.compile(rb"%[0-9A-Fa-f]{2}|.", re.DOTALL).finditer
# Skips plain text, whole surrogate pairs and other escapes, and finds half a pair.
# The atomic group is for early releases of Python 3.11, whose `*+` misplaces the end of a failed
# repetition.
_half_pair = re.compile(
    rb"(?:(?>[^\\]++|\\u[dD][89abAB]..\\u[dD][c-fC-F]..|\\(?!u[dD][89a-fA-F]).))*+"
    rb"(\\u[dD][89a-fA-F]..)",
    re.DOTALL,
).match


class WriteOptions(msgspec.Struct, kw_only=True):
    """The options of a write, in the query or in the body of a `POST`."""

    ttl: int | float | msgspec.UnsetType = msgspec.UNSET
    """Seconds."""
    if_version: int | float | msgspec.UnsetType = msgspec.field(
        name="ifVersion", default=msgspec.UNSET
    )
    """0: only if the key has no value."""

    @property
    def lifetime(self) -> float | None:
        """The `ttl`, as the services expect it."""
        return none_if_unset(self.ttl)


class WriteBody(WriteOptions, forbid_unknown_fields=True, kw_only=True):
    """The body of `POST /gossip/data`. The value stays text, which the services check."""

    key: str
    value: msgspec.Raw
    copies: CopiesField = msgspec.UNSET


_decode_write = msgspec.json.Decoder(WriteBody).decode
_decode_text = msgspec.json.Decoder(str).decode


def key_in_path(request: HttpRequest, decoded: str) -> str:
    """Return the key at the end of the path; `decoded` is the key that URL resolution found.

    Servers decode the path, which turns `%2F` into a slash and changes invalid UTF-8. So the key is
    cut from the path as it was sent. One literal trailing slash does not belong to it.
    """
    scope = getattr(request, "scope", {})
    raw: bytes = scope.get("raw_path") or quote(request.path).encode()
    before = request.path[: len(request.path) - len(decoded)]
    key = raw[_end_of(len(before.encode()), raw) :].removesuffix(b"/")
    try:
        return unquote_to_bytes(key).decode()
    except UnicodeDecodeError:
        raise ParseError("The key in the path is not valid UTF-8") from None


def media_type(request: HttpRequest) -> str:
    """Return the type of the body in lower case, without parameters."""
    return request.headers.get("Content-Type", "").partition(";")[0].strip().lower()


def raw_body(request: HttpRequest, most: int = MAX_BODY) -> bytes:
    """Return the body as it was sent, limited in size."""
    coding = request.headers.get("Content-Encoding", "")
    if coding.strip().lower() not in {"", "identity"}:
        raise CompressedBody(coding, f"The body has Content-Encoding: {coding}: send it without")
    sent = request.read(most + 1)
    if len(sent) > most:
        raise BodyTooLarge(f"The body is larger than {most} bytes")
    return sent


def body(request: HttpRequest, most: int = MAX_BODY) -> bytes:
    """Return the JSON text of the body in UTF-8, limited in size and not parsed."""
    text = raw_body(request, most)
    if media_type(request) != "application/json":
        raise UnsupportedMediaType(media_type(request), NOT_JSON)
    try:
        text = utf8(text, (request.content_params or {}).get("charset", ""))
    except Undecodable as error:
        raise ParseError(f"The body cannot be read: {error}") from None
    if found := _half_pair(text):
        # The parser would report a truncated text.
        half = found[1].decode("latin-1")
        raise ParseError(f"{half} is half of a surrogate pair, which UTF-8 cannot carry")
    return text


def write(request: HttpRequest) -> WriteBody:
    """Return the body of `POST /gossip/data`."""
    text = body(request)
    if depth_exceeds(text, LIMITS.depth + 1):
        raise ParseError(f"The value is nested deeper than {LIMITS.depth}")
    return decoded(text, _decode_write, WriteBody)


def text(request: HttpRequest) -> str:
    """Return the body, which must be a JSON string."""
    return decoded(body(request), _decode_text)


def decoded(text: bytes, decode: Callable[[bytes], T], *shapes: type[msgspec.Struct]) -> T:
    """Return what a decoder of msgspec makes of a body. `shapes` are those of `describe_error`."""
    try:
        return decode(text)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ParseError(f"Invalid request body: {describe_error(error, *shapes)}") from None
    except RecursionError:
        raise ParseError(f"A value is nested deeper than {LIMITS.depth}") from None


def describe_error(error: Exception, *shapes: type[msgspec.Struct]) -> str:
    """Return a decoder's error as text, with the field of `shapes` that an unknown one meant."""
    found = _unknown_field(str(error))
    known = [name for shape in shapes for name in shape.__struct_encode_fields__]
    return f"{error}{suggestion(found[1], known) if found and found[1] not in known else ''}"


def write_options(request: HttpRequest) -> WriteOptions:
    """Return the options of a write in the query."""
    return WriteOptions(ttl=number(request.GET, "ttl"), if_version=number(request.GET, "ifVersion"))


def number(fields: Mapping[str, Any], name: str) -> float | msgspec.UnsetType:
    """Return the number in this field of a query or a form, if it has that field."""
    text = fields.get(name)
    if text is None:
        return msgspec.UNSET
    try:
        return msgspec.json.decode(text, type=int | float)
    except msgspec.DecodeError:
        raise ParseError(f"`{name}` must be a number") from None


def copies(fields: Mapping[str, Any]) -> CopiesField:
    """Return `copies` of a query or a form: a number if it is one, else the text."""
    text: str | msgspec.UnsetType = fields.get("copies", msgspec.UNSET)
    return int(text) if isinstance(text, str) and _is_count(text) else text


def none_if_unset(field: T | msgspec.UnsetType) -> T | None:
    """Return None for a field that was left out, as the services expect it."""
    return None if isinstance(field, msgspec.UnsetType) else field


def _end_of(count: int, raw: bytes) -> int:
    """Return where the first `count` decoded bytes end in a percent-encoded path."""
    if b"%" not in raw[:count]:
        return count
    position = 0
    for _, unit in zip(range(count), _unit(raw), strict=False):
        position = unit.end()
    return position
