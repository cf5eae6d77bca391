"""Refuses query parameters that are misspelt, repeated or meant for another request.

A client relies on them, so they must not be ignored. Names that resemble no option stay ignored:
browsers and proxies add their own.
"""

from collections.abc import Collection
from typing import Final

from django.http import HttpRequest
from rest_framework.exceptions import ParseError

from gossip.core.spelling import closest_match, suggestion

ACCEPTED_BY: Final = {
    "ttl": "`PUT`, and a field in the body of `POST`",
    "ifVersion": "`PUT` and `DELETE`, and a field in the body of `POST`",
    "copies": "`PUT` and `DELETE` of a key, and a field in the body of a write or a batch",
    "prefix": "`GET /gossip/data`, `/gossip/state`, `/gossip/export` and streams",
    "after": "`GET /gossip/data` and `/gossip/state`",
    "limit": "`GET /gossip/data`, `/gossip/state` and `/gossip/history`",
}
"""The options of the data, and the requests that take each."""
_WRITE_OPTIONS: Final = ("ttl", "ifVersion", "copies")
_LISTS: Final = ("tag",)
"""The options that take several values."""


def check(request: HttpRequest, known: Collection[str], *, checks_data_options: bool) -> None:
    """Raise `ParseError` for a near miss of a `known` name, or for two values of one.

    A write also refuses the options of other requests; so does a read with `checks_data_options`.
    """
    # In a read, `?version=3` is a cache buster. In a write it is a condition.
    writes = request.method not in {"GET", "HEAD"}
    for name, values in request.GET.lists():
        if name in known:
            if len(set(values)) > 1 and name not in _LISTS:
                raise ParseError(f"`{name}` is given twice: it takes one value")
            continue
        refusal = f"`{name[:40]}` is no option of this request"
        if name in ACCEPTED_BY and (writes or checks_data_options):
            raise ParseError(f"{refusal}: it is one of {ACCEPTED_BY[name]}")
        if hint := suggestion(name, known):
            raise ParseError(refusal + hint)
        if writes and (right := closest_match(name, _WRITE_OPTIONS)):
            raise ParseError(f"{refusal}: `{right}` is one of {ACCEPTED_BY[right]}")
