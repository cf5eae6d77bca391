"""Rejects query parameters that are misspelt, repeated or meant for another request.

Silently ignoring them would be dangerous, because the client expects them to take effect.
Other unknown parameters are still ignored, since browsers and proxies add their own.
"""

from collections.abc import Collection
from typing import Final

from django.http import HttpRequest
from rest_framework.exceptions import ParseError

from gossip.core.helpers.spelling import closest_match

ACCEPTED_BY: Final = {
    "ttl": "the query of `PUT`, or the body of `POST`",
    "ifVersion": "the query of `PUT` or `DELETE`, or the body of `POST`",
    "copies": "the query of a key's `PUT` or `DELETE`, or the body of a write or a batch",
    "prefix": "the query of `GET /gossip/data`, `/gossip/state`, `/gossip/export` and streams",
    "after": "the query of `GET /gossip/data` and `/gossip/state`",
    "limit": "the query of `GET /gossip/data`, `/gossip/state` and `/gossip/history`",
}
"""Maps common options of the data endpoints to the requests that accept them, for error messages.
"""
_SYNONYMS: Final = {
    "ttl": {"expiresat", "expiresin", "expires", "expire", "expiry", "expiration", "lifetime"},
    "ifVersion": {"version", "expectedversion", "cas", "ifmatch", "ifnonematch", "ifabsent"},
    "copies": {"copy", "replicas"},
    "prefix": {"prefixes", "keyprefix", "startswith", "topic", "topics"},
    "after": {"startafter", "cursor"},
    "limit": {"pagesize", "perpage"},
    "status": {"statuses", "state"},
    "types": {"kind", "kinds", "event", "events"},
    "kind": {"type", "types"},
    "delete": {"deleted"},
}
"""Maps each of our option names to its synonyms in other key-value stores or in our other
endpoints.
"""
_WRITE_OPTIONS: Final = ("ttl", "ifVersion", "copies")
_LISTS: Final = ("tag",)
"""The query parameters that may be repeated with different values."""


def check(request: HttpRequest, known: Collection[str], *, checks_data_options: bool) -> None:
    """Raise `ParseError` if a query parameter is misspelt, repeated or meant for another request.

    `known` lists the parameters that this request accepts. Only `tag` may be repeated with
    different values.

    A write is rejected if it has an option from `ACCEPTED_BY` that belongs to another request, such
    as `limit` on a `PUT`. Pass `checks_data_options=True` to apply that check to a read too.
    """
    # Writes are checked more strictly. In a read, `?version=3` is probably a cache buster, but in a
    # write it was probably meant as a condition.
    writes = request.method not in {"GET", "HEAD"}
    for name, values in request.GET.lists():
        if name in known:
            if len(set(values)) > 1 and name not in _LISTS:
                raise ParseError(f"`{name}` is given twice, with different values")
            continue
        refusal = f"`{name[:40]}` isn't a parameter of this request"
        if name in ACCEPTED_BY and (writes or checks_data_options):
            raise ParseError(f"{refusal}. It belongs in {ACCEPTED_BY[name]}")
        if hint := suggestion(name, known):
            raise ParseError(refusal + hint)
        if writes and (right := closest_match(name, _WRITE_OPTIONS, _SYNONYMS)):
            raise ParseError(f"{refusal}. `{right}` belongs in {ACCEPTED_BY[right]}")


def suggestion(name: str, known: Collection[str]) -> str:
    """Return a "did you mean" suffix for an error message, or "" if no known name is similar."""
    right = closest_match(name, known, _SYNONYMS)
    unit = ", in seconds from now" if right == "ttl" else ""
    return f": did you mean `{right}`{unit}?" if right else ""
