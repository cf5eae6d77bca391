"""Refuses names in a query that a client relies on, and that the request would ignore.

Names that resemble no option stay ignored: browsers and proxies add their own.
"""

from collections.abc import Collection
from typing import Final

from django.http import HttpRequest
from rest_framework.exceptions import ParseError

from gossip.core.spelling import closest_match, suggestion

ELSEWHERE: Final = {
    "ttl": "`PUT`, and a field in the body of `POST`",
    "ifVersion": "`PUT` and `DELETE`, and a field in the body of `POST`",
    "copies": "`PUT` and `DELETE` of a key, and a field in the body of a write or a batch",
    "prefix": "`GET /gossip/data`, `/gossip/state`, `/gossip/export` and streams",
    "after": "`GET /gossip/data` and `/gossip/state`",
    "limit": "`GET /gossip/data`, `/gossip/state` and `/gossip/history`",
}
"""The options of the data, and the requests that take each."""
_OF_WRITES: Final = ("ttl", "ifVersion", "copies")
_LISTS: Final = ("tag",)
"""The options that take several values."""


def check(request: HttpRequest, known: Collection[str], *, of_data: bool) -> None:
    """Raise `ParseError` for a near miss of a `known` name, or for two values of one.

    A write, and a read `of_data`, also refuse the options of other requests.
    """
    # In a read, `?version=3` is a cache buster. In a write it is a condition.
    writes = request.method not in {"GET", "HEAD"}
    for name, values in request.GET.lists():
        if name in known:
            if len(set(values)) > 1 and name not in _LISTS:
                raise ParseError(f"`{name}` is given twice: it takes one value")
            continue
        refusal = f"`{name[:40]}` is no option of this request"
        if name in ELSEWHERE and (writes or of_data):
            raise ParseError(f"{refusal}: it is one of {ELSEWHERE[name]}")
        if hint := suggestion(name, known):
            raise ParseError(refusal + hint)
        if writes and (right := closest_match(name, _OF_WRITES)):
            raise ParseError(f"{refusal}: `{right}` is one of {ELSEWHERE[right]}")
