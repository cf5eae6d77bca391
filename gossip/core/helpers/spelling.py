"""Finds the name that was probably meant by a misspelled option or field."""

import re
from collections.abc import Collection, Mapping
from typing import Final

_SHORT_NAME_LENGTH: Final = 3
"""Names of up to this length are matched more strictly, because a single changed letter often gives
an unrelated word, such as `tab` for `tag`."""

_subscript = re.compile(r"[\[.:]").split


def closest_match(
    name: str, known: Collection[str], synonyms: Mapping[str, set[str]]
) -> str | None:
    """Return the known name that `name` resembles, or None.

    The names may differ in case, in `_` and `-`, or by a subscript (`tag[]`), a plural or one typo.
    `synonyms` maps known names to other words that match, in lower case and without `_` or `-`.
    """
    given = _folded(name)
    same = (each for each in known if given == each.lower() or given in synonyms.get(each, ()))
    typos = (each for each in known if _is_typo(given, each.lower()))
    return next(same, None) or next(typos, None)


def _folded(name: str) -> str:
    return _subscript(name, maxsplit=1)[0].strip().lower().replace("_", "").replace("-", "")


def _is_typo(given: str, right: str) -> bool:
    """Whether the names differ by one added, missing, wrong or swapped letter.

    The first letter must match, so that `etag` isn't mistaken for a typo of `tag`. Short names are
    matched more strictly (see `_SHORT_NAME_LENGTH`).
    """
    if given[:1] != right[0] or abs(len(given) - len(right)) > 1:
        return False
    if len(right) <= _SHORT_NAME_LENGTH and set(given) != set(right):
        return given == f"{right}s"
    while given and given[:1] == right[:1]:
        given, right = given[1:], right[1:]
    swapped = given[1::-1] + given[2:]
    return right in {given[1:], swapped} or right[1:] in {given, given[1:]}
