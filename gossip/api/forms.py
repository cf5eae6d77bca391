"""Reads the form that legacy nodes take for `POST /gossip/data`: `curl -d 'key=a&value=1'`.

A page of any site can make a browser post a form, but never with a bearer token. So a form needs
one, also on loopback, where JSON needs none.
"""

from typing import Final
from urllib.parse import parse_qsl

import msgspec
from django.conf import settings
from django.http import HttpRequest
from rest_framework.exceptions import ParseError, UnsupportedMediaType

from gossip.api import parsers

MEDIA_TYPE: Final = "application/x-www-form-urlencoded"
_CHARSETS: Final = ("utf-8", "iso-8859-1")
_FIELDS: Final = frozenset(parsers.WriteBody.__struct_encode_fields__)


def is_form(request: HttpRequest) -> bool:
    """Whether the request declares its body as a form."""
    return parsers.media_type(request) == MEDIA_TYPE


def write(request: HttpRequest) -> parsers.WriteBody:
    """Return the write, whose value is a text. Raises DRF's exceptions."""
    body = parsers.raw_body(request)
    if body.lstrip().startswith(b"{"):
        # curl declares every body as a form unless it is told otherwise.
        raise UnsupportedMediaType(MEDIA_TYPE, parsers.NOT_JSON)
    # With tokens, the guard has let only a bearer token through.
    if not settings.GOSSIP.has_tokens:
        why = f"{parsers.NOT_JSON}; a form needs a bearer token of GOSSIP_API_TOKENS"
        raise UnsupportedMediaType(MEDIA_TYPE, why)
    fields = _fields(body, (request.content_params or {}).get("charset", "utf-8").lower())
    for name in ("key", "value"):
        if name not in fields:
            raise ParseError(f"Invalid form: the field `{name}` is missing")
    return parsers.WriteBody(
        key=fields["key"],
        value=msgspec.Raw(msgspec.json.encode(fields["value"])),
        ttl=parsers.number(fields, "ttl"),
        if_version=parsers.number(fields, "ifVersion"),
        copies=parsers.copies(fields),
    )


def _fields(body: bytes, charset: str) -> dict[str, str]:
    if charset not in _CHARSETS:
        raise UnsupportedMediaType(MEDIA_TYPE, f"A form must be in {' or '.join(_CHARSETS)}")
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
            max_num_fields=len(_FIELDS) + 1,
        )
    except UnicodeDecodeError:
        raise ParseError(f"Invalid form: it is not in {charset}") from None
    except ValueError:
        raise unexpected from None
    fields = dict(pairs)
    if len(fields) < len(pairs) or fields.keys() - _FIELDS:
        raise unexpected
    return fields
