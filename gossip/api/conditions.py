"""Reads the conditions of a request: `ifVersion`, `If-Match` and `If-None-Match`."""

import re

import msgspec
from django.http import HttpRequest
from rest_framework.exceptions import ParseError

from gossip.core.replica.entries import MAX_VERSION
from gossip.services import Absent, All, AtVersion, OneOf, Present, Simple

HEADERS = ("If-Match", "If-None-Match", "If-Unmodified-Since")

_our_tags = re.compile(r'"([0-9]+-[0-9a-f]{8})(?:-[^"]*)?"').findall


def refuse(request: HttpRequest, why: str) -> None:
    """Raise `ParseError` if a header has a condition, which this request would ignore."""
    if any(name in request.headers for name in HEADERS):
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
    return Present() if header.strip() == "*" else OneOf(tags(header))


def tags(header: str) -> frozenset[str]:
    """Return our tags in `If-Match` or `If-None-Match`, without quotes.

    A proxy that compresses an answer marks its tag: nginx as weak (`W/"…"`), Apache and Caddy with
    `-gzip` at its end. `If-Match` has to ignore weak tags (RFC 9110, 13.1.1), because the content
    may differ. Our tags name a version of the value, not the bytes of an answer, so they are valid
    with these marks as well.
    """
    return frozenset(_our_tags(header))
