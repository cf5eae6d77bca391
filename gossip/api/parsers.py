"""Parses requests: keys in the path, JSON bodies, write options, preconditions and forms.

These are functions, not DRF parsers: `request.data` treats a chunked body as empty, and a value
must stay the text that was sent. They raise DRF's exceptions or `EntryFault`.

The form is the one that legacy nodes accept for `POST /gossip/data`: `curl -d 'key=a&value=1'`. A
page of any site can make a browser post a form, but never with a bearer token. So a form needs a
token even on loopback, where JSON needs none.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any, Final, TypeAlias, TypeVar
from urllib.parse import parse_qsl, quote, unquote_to_bytes

import msgspec
from django.conf import settings
from django.http import HttpRequest
from rest_framework.exceptions import ParseError, UnsupportedMediaType

from gossip.api.exceptions import BodyTooLarge, CompressedBody
from gossip.core.replica.canonical_json import depth_exceeds
from gossip.core.replica.entries import MAX_VERSION
from gossip.core.spelling import suggestion
from gossip.services import LIMITS, Absent, All, AtVersion, OneOf, Present, Simple
from gossip.utils.texts import Undecodable, utf8

ENVELOPE = 4_096
"""Bytes of a body besides the value: a key of 512 bytes takes 3,072 if each byte is escaped."""
MAX_BODY = LIMITS.value + ENVELOPE
NOT_JSON = "The body must have Content-Type: application/json"
CONDITION_HEADERS = ("If-Match", "If-None-Match", "If-Unmodified-Since")
FORM_MEDIA_TYPE: Final = "application/x-www-form-urlencoded"
_FORM_CHARSETS: Final = ("utf-8", "iso-8859-1")

T = TypeVar("T")
CopiesField: TypeAlias = int | float | str | msgspec.UnsetType
"""`copies` in a request. The services check its value."""

_is_count = re.compile(r"[0-9]{1,18}").fullmatch
_unknown_field = re.compile(r"unknown field `([^`]*)`").search
_find_etags = re.compile(r'"([0-9]+-[0-9a-f]{8})(?:-[^"]*)?"').findall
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


_FORM_FIELDS: Final = frozenset(WriteBody.__struct_encode_fields__)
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


def _end_of(count: int, raw: bytes) -> int:
    """Return where the first `count` decoded bytes end in a percent-encoded path."""
    if b"%" not in raw[:count]:
        return count
    position = 0
    for _, unit in zip(range(count), _unit(raw), strict=False):
        position = unit.end()
    return position


def media_type(request: HttpRequest) -> str:
    """Return the type of the body in lower case, without parameters."""
    return request.headers.get("Content-Type", "").partition(";")[0].strip().lower()


def raw_body(request: HttpRequest, max_bytes: int = MAX_BODY) -> bytes:
    """Return the body as it was sent, limited in size."""
    coding = request.headers.get("Content-Encoding", "")
    if coding.strip().lower() not in {"", "identity"}:
        raise CompressedBody(coding, f"The body has Content-Encoding: {coding}: send it without")
    sent = request.read(max_bytes + 1)
    if len(sent) > max_bytes:
        raise BodyTooLarge(f"The body is larger than {max_bytes} bytes")
    return sent


def body(request: HttpRequest, max_bytes: int = MAX_BODY) -> bytes:
    """Return the JSON text of the body in UTF-8, limited in size and not parsed."""
    text = raw_body(request, max_bytes)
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
    """Decode a body with a msgspec decoder. `shapes` are passed to `describe_error`."""
    try:
        return decode(text)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ParseError(f"Invalid request body: {describe_error(error, *shapes)}") from None
    except RecursionError:
        raise ParseError(f"A value is nested deeper than {LIMITS.depth}") from None


def describe_error(error: Exception, *shapes: type[msgspec.Struct]) -> str:
    """Return a decoder's error as text, suggesting a field of `shapes` for an unknown one."""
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


def refuse_conditions(request: HttpRequest, why: str) -> None:
    """Raise `ParseError` if a header has a condition, which this request would ignore."""
    if any(name in request.headers for name in CONDITION_HEADERS):
        raise ParseError(why)


def condition(
    request: HttpRequest, if_version: float | msgspec.UnsetType = msgspec.UNSET
) -> All | None:
    """Return the conditions of a write: `ifVersion`, `If-Match` and `If-None-Match: *`.

    Unsupported ones are refused: to ignore them could overwrite what the client protects.
    """
    headers = request.headers
    if "If-Unmodified-Since" in headers:
        raise ParseError("`If-Unmodified-Since` is not supported for writes: use `If-Match`")
    parts: list[Simple] = []
    if (version := at_version(if_version)) is not None:
        parts.append(version)
    if "If-Match" in headers:
        parts.append(_matching(headers["If-Match"]))
    if "If-None-Match" in headers:
        if headers["If-None-Match"].strip() != "*":
            raise ParseError("`If-None-Match` of a write can only be `*`")
        parts.append(Absent())
    return All(tuple(parts)) if parts else None


def at_version(number: float | msgspec.UnsetType) -> Simple | None:
    """Return the condition of an `ifVersion`, if there is one."""
    if isinstance(number, msgspec.UnsetType):
        return None
    # 5.0 is accepted: for JavaScript it is the same as 5.
    if not 0 <= number <= MAX_VERSION or number != int(number):
        raise ParseError(f"`ifVersion` must be an integer from 0 to {MAX_VERSION}")
    return AtVersion(int(number)) if number else Absent()


def _matching(header: str) -> Simple:
    # Tags that are not ours never match.
    return Present() if header.strip() == "*" else OneOf(etags(header))


def etags(header: str) -> frozenset[str]:
    """Return our ETags in `If-Match` or `If-None-Match`, without quotes.

    A proxy that compresses a response marks its tag: nginx as weak (`W/"…"`), Apache and Caddy with
    `-gzip` at its end. `If-Match` has to ignore weak tags (RFC 9110, 13.1.1), because the content
    may differ. Our tags name a version of the value, not the bytes of a response, so they are valid
    with these marks as well.
    """
    return frozenset(_find_etags(header))


def is_form(request: HttpRequest) -> bool:
    """Whether the request declares its body as a form."""
    return media_type(request) == FORM_MEDIA_TYPE


def form_write(request: HttpRequest) -> WriteBody:
    """Return the write, whose value is a text. Raises DRF's exceptions."""
    body = raw_body(request)
    if body.lstrip().startswith(b"{"):
        # curl declares every body as a form unless it is told otherwise.
        raise UnsupportedMediaType(FORM_MEDIA_TYPE, NOT_JSON)
    # With tokens, the guard has let only a bearer token through.
    if not settings.GOSSIP.has_tokens:
        why = f"{NOT_JSON}; a form needs a bearer token of GOSSIP_API_TOKENS"
        raise UnsupportedMediaType(FORM_MEDIA_TYPE, why)
    fields = _form_fields(body, (request.content_params or {}).get("charset", "utf-8").lower())
    for name in ("key", "value"):
        if name not in fields:
            raise ParseError(f"Invalid form: the field `{name}` is missing")
    return WriteBody(
        key=fields["key"],
        value=msgspec.Raw(msgspec.json.encode(fields["value"])),
        ttl=number(fields, "ttl"),
        if_version=number(fields, "ifVersion"),
        copies=copies(fields),
    )


def _form_fields(body: bytes, charset: str) -> dict[str, str]:
    if charset not in _FORM_CHARSETS:
        raise UnsupportedMediaType(
            FORM_MEDIA_TYPE, f"A form must be in {' or '.join(_FORM_CHARSETS)}"
        )
    # Legacy nodes make a list of a repeated field, and an object of `value[name]`.
    unexpected = ParseError(
        "Invalid form: expected `key` and `value`, and optionally `ttl`, `ifVersion` and `copies`,"
        " each once. For a list or an object, send JSON"
    )
    try:
        pairs = parse_qsl(
            body.decode(charset),
            keep_blank_values=True,
            encoding=charset,
            errors="strict",
            # A final `&` counts as a field.
            max_num_fields=len(_FORM_FIELDS) + 1,
        )
    except UnicodeDecodeError:
        raise ParseError(f"Invalid form: it is not in {charset}") from None
    except ValueError:
        raise unexpected from None
    fields = dict(pairs)
    if len(fields) < len(pairs) or fields.keys() - _FORM_FIELDS:
        raise unexpected
    return fields
