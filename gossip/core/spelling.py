"""Suggestions for misspelled option and field names: "did you mean …?"."""

import re
from collections.abc import Collection
from typing import Final

_SYNONYMS: Final = {
    "ttl": {"expiresat", "expiresin", "expires", "expire", "expiry", "expiration", "lifetime"},
    "expiresAt": {"ttl", "expiresin", "expires", "expire", "expiry", "expiration", "lifetime"},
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
"""What other stores, and our other requests, call the same thing; as `_folded` writes it."""
_UNITS: Final = {"ttl": ", in seconds from now", "expiresAt": ", in milliseconds since 1970"}
_SHORT: Final = 3
"""A name of up to this many letters gets no match by typo: `tag` is too close to `tab`."""

_subscript = re.compile(r"[\[.:]").split


def closest_match(name: str, known: Collection[str]) -> str | None:
    """Return the known name that this one resembles, if any.

    It may differ in case, `_` and `-`, by a subscript (`tag[]`), a plural or one typo, or be a
    synonym.
    """
    given = _folded(name)
    same = (each for each in known if given == each.lower() or given in _SYNONYMS.get(each, ()))
    typos = (each for each in known if _is_typo(given, each.lower()))
    return next(same, None) or next(typos, None)


def suggestion(name: str, known: Collection[str]) -> str:
    """Return the end of a message about an unknown name; empty if it resembles no known one."""
    right = closest_match(name, known)
    return f": did you mean `{right}`{_UNITS.get(right, '')}?" if right else ""


def _folded(name: str) -> str:
    return _subscript(name, maxsplit=1)[0].strip().lower().replace("_", "").replace("-", "")


def _is_typo(given: str, right: str) -> bool:
    """Whether one letter is added, missing, wrong or swapped; not the first, as in `etag`."""
    if given[:1] != right[0] or abs(len(given) - len(right)) > 1:
        return False
    if len(right) <= _SHORT and set(given) != set(right):
        return given == f"{right}s"
    while given and given[:1] == right[:1]:
        given, right = given[1:], right[1:]
    swapped = given[1::-1] + given[2:]
    return right in {given[1:], swapped} or right[1:] in {given, given[1:]}
