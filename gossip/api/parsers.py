"""Parses requests: keys in the path, JSON bodies, write options, preconditions and forms.

These are plain functions rather than DRF parsers, because `request.data` treats a chunked body as
empty, and because values must be passed on as the original JSON text. The functions raise DRF's
exceptions.

Like legacy nodes, `POST /gossip/data` also accepts a form: `curl -d 'key=a&value=1'`. Any web page
can make a browser post a form, but it can't add a bearer token. To prevent CSRF, a form therefore
always needs a token, even on a loopback node that accepts JSON writes without one.
"""

import re
from collections.abc import Callable, Mapping
from posixpath import normpath
from typing import Any, Final
from urllib.parse import parse_qsl, quote, unquote_to_bytes

import msgspec
from django.conf import settings
from django.http import HttpRequest, UnreadablePostError
from rest_framework.exceptions import ParseError, UnsupportedMediaType

from gossip.api.exceptions import BodyTooLarge, CompressedBody
from gossip.api.options import suggestion
from gossip.api.throttling import pace_write
from gossip.core.replica.canonical_json import depth_exceeds, refuse_repeated_names
from gossip.core.replica.entries import MAX_VERSION
from gossip.services import LIMITS, Absent, All, AtVersion, OneOf, Present, Simple

ENVELOPE_BYTES = 4_096
"""How many bytes the body of a single write may have beyond the maximum size of a value.

This leaves room for the other JSON fields. The largest is the key, whose 512 bytes become 3,072 if
every byte is escaped.
"""
MAX_BODY = LIMITS.value + ENVELOPE_BYTES
NOT_JSON = "The body must have Content-Type: application/json"
CONDITION_HEADERS = ("If-Match", "If-None-Match", "If-Unmodified-Since")
FORM_MEDIA_TYPE: Final = "application/x-www-form-urlencoded"
_FORM_CHARSETS: Final = ("utf-8", "iso-8859-1")

CopiesField = int | float | str | msgspec.UnsetType
"""The type of a request's `copies` field. `gossip.services` validates the value."""

_is_count = re.compile(r"[0-9]{1,18}").fullmatch
_unknown_field = re.compile(r"unknown field `([^`]*)`").search
_find_etags = re.compile(r'"([0-9]+-[0-9a-f]{8})(?:-[^"]*)?"').findall
_has_dot_segment = re.compile(r"/\.\.?(/|\Z)").search
_find_high_escapes = re.compile(r"(?:%[89A-F][0-9A-F])+").findall
# Finds the first unpaired surrogate escape in JSON text, skipping plain text, complete pairs and
# other escapes.
_half_pair = re.compile(
    rb"(?:[^\\]++|\\u[dD][89abAB]..\\u[dD][c-fC-F]..|\\(?!u[dD][89a-fA-F]).)*+"
    rb"(\\u[dD][89a-fA-F]..)",
    re.DOTALL,
).match


class WriteOptions(msgspec.Struct, kw_only=True, omit_defaults=True):
    """The options of a write, in the query or in the body of a `POST`."""

    ttl: int | float | msgspec.UnsetType = msgspec.UNSET
    """The number of seconds until the key expires."""
    if_version: int | float | msgspec.UnsetType = msgspec.field(
        name="ifVersion", default=msgspec.UNSET
    )
    """Write only if the key has this version. 0 means only if the key has no value."""

    @property
    def lifetime(self) -> float | None:
        """The `ttl` in seconds, or None if the request has none."""
        return None if self.ttl is msgspec.UNSET else self.ttl


class WriteBody(WriteOptions, forbid_unknown_fields=True, kw_only=True):
    """The body of `POST /gossip/data`. The value stays raw JSON for the services to validate."""

    key: str
    value: msgspec.Raw
    copies: CopiesField = msgspec.UNSET


_FORM_FIELDS: Final = frozenset(WriteBody.__struct_encode_fields__)
_decode_write = msgspec.json.Decoder(WriteBody).decode
_decode_text = msgspec.json.Decoder(str).decode


TTL_HINT = "A `ttl` must be a number of seconds, such as 60, without quotes or a unit."


class _InvalidTtl(ParseError):
    hint = TTL_HINT


class _InvalidWrite(ParseError):
    hint = (
        'Send a JSON object such as {"key": "banner", "value": "Hello"}.'
        " Open /api/docs on the node to see the optional fields."
    )


class _WrongEncoding(ParseError):
    default_detail = "The body's encoding isn't UTF-8"
    hint = "Encode the body as UTF-8, and send it with Content-Type: application/json."


class _AlteredPath(ParseError):
    default_detail = "The proxy has merged slashes or resolved dots in the path, so the key is lost"
    hint = "Send the request to the node's own port, or use a proxy that leaves the path unchanged."


class _NoRawPath(ParseError):
    hint = (
        "Use a server that reports the path as it was sent, such as gunicorn or Daphne. To write or"
        " delete the key here, use POST /gossip/batch."
    )


class _IncompleteBody(ParseError):
    default_detail = "The body is incomplete"
    hint = "Send the request again, with a Content-Length header and without an upgrade to HTTP/2."


def key_in_path(request: HttpRequest, decoded: str, *, keep_slash: bool = False) -> str:
    """Return the key at the end of the URL path. `decoded` is the key that the URLconf captured.

    The server has already percent-decoded that path, which turns `%2F` into a slash and alters
    invalid UTF-8. So compare it with the raw path, and raise `ParseError` if the key is in doubt.

    An unencoded final slash may or may not be meant as part of the key. It is refused, unless
    `keep_slash` is true.
    """
    if not (raw := _raw_path(request)):
        _check_without_raw_path(decoded, keep_slash=keep_slash)
        return decoded
    try:
        sent = unquote_to_bytes(raw).decode()
    except UnicodeDecodeError:
        raise ParseError("The key in the path is not valid UTF-8") from None
    key = decoded
    if sent != request.path and ("//" in sent or _has_dot_segment(sent)):
        key = _key_before_normalization(sent, request.path.removesuffix(decoded), decoded)
    if key.endswith("/") and not keep_slash and not raw.endswith((b"%2F", b"%2f")):
        spellings = (f"as {quote(each, safe='')} for {each!r}" for each in (key[:-1], key) if each)
        raise ParseError(f"The path can't end in a slash. Write its end {', or '.join(spellings)}")
    return key


def refuse_lost_key(request: HttpRequest) -> None:
    """Raise `ParseError` if a request for a key has reached a view that takes no key.

    For example, nginx's `uwsgi_pass` turns the paths of the keys `/` and `a/..` into the path that
    lists all keys.
    """
    sent = unquote_to_bytes(_raw_path(request)).decode(errors="replace")
    if sent != request.path and (sent.endswith("//") or _has_dot_segment(sent)):
        raise _AlteredPath


def _raw_path(request: HttpRequest) -> bytes:
    """Return the path as the client sent it, or empty bytes if the server doesn't report it."""
    if hasattr(request, "scope"):
        # `request.path` is already decoded, so only the ASGI scope has the original bytes.
        return request.scope.get("raw_path") or b""
    # WSGI has no standard name for it. uWSGI, mod_wsgi and Waitress use one, gunicorn the other.
    target: str = request.META.get("REQUEST_URI") or request.META.get("RAW_URI", "")
    return target.partition("?")[0].encode("latin-1")


def _key_before_normalization(sent: str, before: str, decoded: str) -> str:
    """Return the key in the path `sent`, in which a proxy may have merged slashes or resolved dots.

    `before` is the part of Django's path that precedes the key `decoded`.
    """
    if not sent.startswith(before):
        # The proxy has added or removed a prefix. Look only for the route, as in `/gossip/data/`.
        before = "/" + "/".join(before.split("/")[-3:]).lstrip("/")
    prefix, found, key = sent.partition(before)
    # A key such as `../../v1/kv/k` has led to another route.
    if not found or _has_dot_segment(prefix):
        raise _AlteredPath
    # Don't undo any other change, because the proxy may confine its clients to certain keys.
    if normpath(before + key) != normpath(before + decoded):
        raise _AlteredPath
    return key


def _check_without_raw_path(key: str, *, keep_slash: bool) -> None:
    """Raise `ParseError` if the decoded path isn't enough to tell which key the client meant."""
    why = "This server doesn't report the path as it was sent"
    if key.endswith("/") and not keep_slash:
        raise _NoRawPath(
            f"{why}, so it can't serve a key that ends in a slash. Remove the slash if it isn't"
            " part of the key"
        )
    # Django percent-encodes invalid UTF-8 again, so `%FF` looks the same as `%25FF`.
    for escapes in _find_high_escapes(key):
        try:
            unquote_to_bytes(escapes).decode()
        except UnicodeDecodeError:
            raise _NoRawPath(f"{why}, so {escapes} in the key may be invalid UTF-8") from None


def media_type(request: HttpRequest) -> str:
    """Return the type of the body in lower case, without parameters."""
    return request.headers.get("Content-Type", "").partition(";")[0].strip().lower()


def raw_body(request: HttpRequest, max_bytes: int = MAX_BODY) -> bytes:
    """Return the body's bytes, or raise if the body is compressed, incomplete or too large."""
    coding = request.headers.get("Content-Encoding", "")
    if coding.strip().lower() not in {"", "identity"}:
        raise CompressedBody(coding, f"The body must be uncompressed, not {coding}")
    try:
        sent = request.read(max_bytes + 1)
    except UnreadablePostError:
        raise _IncompleteBody from None
    if len(sent) > max_bytes:
        raise BodyTooLarge(f"The body is larger than {max_bytes} bytes")
    # Django doesn't check that the whole body has arrived. A WSGI server ends the body early if the
    # client disconnects, and uvicorn's httptools parser drops it after an `Upgrade` header.
    declared = request.headers.get("Content-Length", "")
    if _is_count(declared) and len(sent) < int(declared):
        raise _IncompleteBody(f"The body is incomplete: {len(sent)} of {declared} bytes arrived")
    if not sent and "Transfer-Encoding" in request.headers and "Upgrade" in request.headers:
        raise _IncompleteBody
    return sent


def body(request: HttpRequest, max_bytes: int = MAX_BODY) -> bytes:
    """Return the JSON body as UTF-8 without parsing it, after checking its size and type."""
    text = raw_body(request, max_bytes)
    if media_type(request) != "application/json":
        raise UnsupportedMediaType(media_type(request), NOT_JSON)
    text = _utf8(text)
    if found := _half_pair(text):
        # Report the unpaired surrogate here. The JSON parser would misreport it as truncated input.
        half = found[1].decode("latin-1")
        raise ParseError(f"The body isn't valid Unicode: {half} is half of a surrogate pair")
    return text


def _utf8(sent: bytes) -> bytes:
    """Remove any byte-order mark from a body. Raise `ParseError` if the body isn't UTF-8.

    A declared charset has no meaning for JSON (RFC 8259), and some clients declare a wrong one.
    """
    # JSON never contains a NUL byte, but ASCII characters in UTF-16 and UTF-32 do.
    if b"\0" in sent:
        raise _WrongEncoding
    try:
        return sent.decode("utf-8-sig").encode()
    except UnicodeDecodeError:
        raise _WrongEncoding from None


async def write(request: HttpRequest) -> WriteBody:
    """Parse the body of `POST /gossip/data`, which is JSON or a form. Large bodies take turns."""
    if media_type(request) == FORM_MEDIA_TYPE:
        return await _form_write(request)
    text = body(request)
    await pace_write(len(text))
    if depth_exceeds(text, LIMITS.depth + 1):
        raise ParseError(f"The value is nested deeper than {LIMITS.depth}")
    return decoded(text, _decode_write, WriteBody)


def text(request: HttpRequest) -> str:
    """Return the body, which must be a JSON string."""
    return decoded(body(request), _decode_text)


def decoded[T](text: bytes, decode: Callable[[bytes], T], *shapes: type[msgspec.Struct]) -> T:
    """Decode a body with a msgspec decoder, raising `ParseError` if it is invalid.

    `shapes` are the structs that the whole body consists of, which must have `omit_defaults`. For a
    misspelt field, the error suggests one of their names. A repeated field raises `EntryFault`.
    """
    try:
        parsed = decode(text)
        if shapes:
            refuse_repeated_names(text, msgspec.json.encode(parsed))
    except msgspec.DecodeError as error:
        other = _InvalidWrite if WriteBody in shapes else ParseError
        parse_error = _InvalidTtl if is_about_ttl(error) else other
        raise parse_error(f"Invalid request body: {describe_error(error, *shapes)}") from None
    except RecursionError:
        raise ParseError(f"A value is nested deeper than {LIMITS.depth}") from None
    return parsed


def is_about_ttl(error: Exception) -> bool:
    """Return True if msgspec rejected the `ttl` field. It names the field only in its message."""
    return str(error).endswith("`$.ttl`")


def describe_error(error: Exception, *shapes: type[msgspec.Struct]) -> str:
    """Format a decoding error. For an unknown field, suggest a similar field from `shapes`."""
    found = _unknown_field(str(error))
    known = [name for shape in shapes for name in shape.__struct_encode_fields__]
    return f"{error}{suggestion(found[1], known) if found and found[1] not in known else ''}"


def write_options(request: HttpRequest) -> WriteOptions:
    """Parse `ttl` and `ifVersion` from the query string."""
    return WriteOptions(ttl=number(request.GET, "ttl"), if_version=number(request.GET, "ifVersion"))


def number(fields: Mapping[str, Any], name: str) -> float | msgspec.UnsetType:
    """Parse a query parameter or form field as a number. Return `UNSET` if it is missing."""
    text = fields.get(name)
    if text is None:
        return msgspec.UNSET
    try:
        return msgspec.json.decode(text, type=int | float)
    except msgspec.DecodeError:
        parse_error = _InvalidTtl if name == "ttl" else ParseError
        raise parse_error(f"`{name}` must be a number") from None


def copies(fields: Mapping[str, Any]) -> int | str | None:
    """Return the `copies` query parameter or form field, as an int if it is 1 to 18 digits."""
    text: str | None = fields.get("copies")
    return int(text) if text is not None and _is_count(text) else text


def refuse_conditions(request: HttpRequest, instead: str = "Remove the header") -> None:
    """Raise `ParseError` if the request has a precondition header such as `If-Match`.

    Call this for a write that doesn't support preconditions, so that it doesn't ignore one.
    `instead` tells the client what to do.
    """
    for name in CONDITION_HEADERS:
        if name in request.headers:
            raise ParseError(f"This request doesn't support {name}. {instead}")


def condition(
    request: HttpRequest, if_version: float | msgspec.UnsetType = msgspec.UNSET
) -> All | None:
    """Combine a write's `ifVersion`, `If-Match` and `If-None-Match: *` into one condition.

    Unsupported preconditions raise `ParseError`, because ignoring one could overwrite a value that
    the client wanted to protect.
    """
    headers = request.headers
    if "If-Unmodified-Since" in headers:
        raise ParseError("`If-Unmodified-Since` is not supported for writes: use `If-Match`")
    parts: list[Simple] = []
    if if_version is not msgspec.UNSET:
        parts.append(at_version(if_version))
    if "If-Match" in headers:
        # `etags` drops any ETag that isn't in the node's format, so such an ETag never matches.
        wanted = headers["If-Match"]
        parts.append(Present() if wanted.strip() == "*" else OneOf(etags(wanted)))
    if "If-None-Match" in headers:
        if headers["If-None-Match"].strip() != "*":
            raise ParseError("`If-None-Match` of a write can only be `*`")
        parts.append(Absent())
    return All(tuple(parts)) if parts else None


def at_version(number: float) -> Simple:
    """Convert an `ifVersion` to a write condition."""
    # Accept a float such as 5.0, because JavaScript doesn't distinguish it from 5.
    if not 0 <= number <= MAX_VERSION or number != int(number):
        raise ParseError(f"`ifVersion` must be an integer from 0 to {MAX_VERSION}")
    return AtVersion(int(number)) if number else Absent()


def etags(header: str) -> frozenset[str]:
    """Extract the node's ETags from an `If-Match` or `If-None-Match` header, without quotes.

    A proxy that compresses a response modifies its ETag: nginx makes it weak (`W/"…"`), and Apache
    and Caddy append `-gzip`. RFC 9110, 13.1.1, says that weak ETags never satisfy `If-Match`,
    because the content may differ. We accept the modified ETags anyway, because ours identify a
    version of the value rather than the bytes of a response.
    """
    return frozenset(_find_etags(header))


async def _form_write(request: HttpRequest) -> WriteBody:
    """Parse a form that was posted to `/gossip/data`. Its `value` field becomes a JSON string.

    Raises a DRF exception if the form is invalid, or if the node has no tokens configured.
    """
    body = raw_body(request)
    if body.lstrip().startswith(b"{"):
        # This looks like JSON. curl labels every body as a form unless `Content-Type` is given.
        raise UnsupportedMediaType(FORM_MEDIA_TYPE, NOT_JSON)
    # To prevent CSRF, a form needs a bearer token, so reject forms if no tokens are configured. If
    # tokens are configured, `RouteGuard` has already checked the request's token.
    if not settings.GOSSIP.has_tokens:
        why = f"{NOT_JSON}. A form needs a bearer token from GOSSIP_API_TOKENS"
        raise UnsupportedMediaType(FORM_MEDIA_TYPE, why)
    await pace_write(len(body))
    fields = _form_fields(body, (request.content_params or {}).get("charset", "utf-8").lower())
    for name in ("key", "value"):
        if name not in fields:
            raise ParseError(f"Invalid form: the field `{name}` is missing")
    return WriteBody(
        key=fields["key"],
        value=msgspec.Raw(msgspec.json.encode(fields["value"])),
        ttl=number(fields, "ttl"),
        if_version=number(fields, "ifVersion"),
        copies=msgspec.UNSET if (count := copies(fields)) is None else count,
    )


def _form_fields(body: bytes, charset: str) -> dict[str, str]:
    if charset not in _FORM_CHARSETS:
        raise UnsupportedMediaType(
            FORM_MEDIA_TYPE, f"A form must be in {' or '.join(_FORM_CHARSETS)}"
        )
    # Legacy nodes turn a repeated field into a list, and `value[name]` into an object. Reject both.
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
            # Allow one extra field, because `parse_qsl` counts a trailing `&` as a field.
            max_num_fields=len(_FORM_FIELDS) + 1,
        )
    except UnicodeDecodeError:
        raise ParseError(f"Invalid form: its encoding isn't {charset}") from None
    except ValueError:
        raise unexpected from None
    fields = dict(pairs)
    if len(fields) < len(pairs) or fields.keys() - _FORM_FIELDS:
        raise unexpected
    return fields
