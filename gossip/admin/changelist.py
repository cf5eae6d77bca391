"""Search, pagination and filters for the admin's list of entries.

The table of entries can be too large to count or sort, so these queries use the index on the key.
The exception is a filtered list of many keys, which scans the table (see `FEW`).

The table has no index of the keys that have a value, but the node has one. So if a filter excludes
deleted keys, the list asks the node which keys to look up, instead of reading every tombstone.

The search is a case-insensitive prefix search, with case as `str.casefold` defines it. It doesn't
use `ILIKE`, which would read every row, and which ignores case only for ASCII letters in SQLite and
in PostgreSQL's "C" collation. Instead, it does a skip scan of the index: it reads one key, and then
jumps to the next string that could be the prefix in a different case.

Django puts a row's primary key into URLs, forms, messages and the admin log, where some keys would
be altered or rejected. Browsers convert line breaks to CRLF and resolve `..`, and PostgreSQL
rejects U+0000. So the rows that we pass to Django have an escaped primary key, called an *alias*.
`alias()` escapes a key, and `literal()` converts an alias back to the stored key.
"""

import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import cache
from itertools import islice, takewhile
from typing import Any, Final

from django.contrib import admin
from django.contrib.admin.options import IncorrectLookupParameters
from django.db.models import F, Func, Q, QuerySet
from django.http import HttpRequest

from gossip import services
from gossip.columns import AnyText
from gossip.core.errors import GossipError
from gossip.core.health import Mark
from gossip.models import EntryRow, NodeRow
from gossip.services import dispatch
from gossip.texts.escaping import visible

MAX_ROWS: Final = 1_000
"""The maximum number of rows in a list, across all its pages.

Deep pagination is slow, because the database reads every row that an offset skips. To see later
rows, the user must search for a prefix or continue the list after a given key.
"""
MAX_CASE_QUERIES: Final = 1_000
"""The maximum number of queries that a search makes to find upper and lower case variants of a
prefix. A prefix of n letters typically has 2^n such variants.
"""
FEW: Final = 20_000
"""If a list filter has to examine more than this many rows, it uses a table scan.

For fewer rows, it uses the index on the key. The index is slower for many rows, because its lookups
read the database file in random order.
"""
_LAST: Final = "\U0010ffff"
_CASED_LIMIT: Final = 0x20000
"""No character at or above this code point has upper and lower case forms."""
_UNINDEXED: Final = Func(F("key"), template="(%(expressions)s || '')", output_field=AnyText())
_HOUR: Final = 3_600_000
_SPANS: Final = {
    "hour": ("In the last hour", _HOUR),
    "day": ("In the last 24 hours", 24 * _HOUR),
    "week": ("In the last 7 days", 7 * 24 * _HOUR),
}

Options = Mapping[str, tuple[str, Q]]
"""The choices of a list filter. Maps each query parameter value to a label and a `Q` object."""


class TooManyCaseVariants(Exception):
    """A case-insensitive search needed too many queries, because many keys differ only in case."""


def case_variants(prefix: str) -> list[str]:
    """Return the upper and lower case variants of `prefix` that stored keys start with, sorted.

    For example, with the keys `App/a` and `app/b`, the prefix `app` gives `["App", "app"]`.
    """
    if not prefix:
        return [""]
    folded, keys = prefix.casefold(), EntryRow.objects.order_by("key").values_list("key", flat=True)
    found: list[str] = []
    start: str | None = min(_letters(folded))
    for _ in range(MAX_CASE_QUERIES):
        if start is None or (key := keys.filter(key__gte=start).first()) is None:
            return found
        variant, start = _compare(key, folded)
        if variant is not None:
            found.append(variant)
    raise TooManyCaseVariants


def _compare(key: str, folded: str) -> tuple[str | None, str | None]:
    """Check whether a key starts with the case-folded search prefix `folded`, ignoring case.

    Returns a pair. The first item is the prefix as the key spells it, or None if the key doesn't
    match. The second is the string from which to search for the next spelling of the prefix, or
    None if no later spelling is possible.
    """
    start = None
    for place in range(len(key) + 1):
        if not folded:
            return key[:place], start
        letters, letter = _letters(folded), key[place : place + 1]
        if later := [each for each in letters if each > letter]:
            start = key[:place] + min(later)
        if letter not in letters:
            break
        folded = folded[len(letter.casefold()) :]
    return None, start


def _letters(folded: str) -> set[str]:
    """Return the possible first characters of a key that matches a case-insensitive search.

    `folded` is the search prefix after `str.casefold()`. For example, `app` gives `a` and `A`.
    """
    others = _by_first_letter().get(folded[0], ())
    # Case folding can turn one character into several, such as `ß` into `ss`. So a key that starts
    # with `ß` matches a search for `s`, and may match a search for `sst`.
    return {folded[0], *(each for each, its in others if its.startswith(folded[: len(its)]))}


@cache
def _by_first_letter() -> dict[str, list[tuple[str, str]]]:
    """Return the characters that case folding changes, as pairs of character and folded form.

    The pairs are grouped by the first letter of the folded form.
    """
    found = defaultdict(list)
    for character in map(chr, range(_CASED_LIMIT)):
        if (folded := character.casefold()) != character:
            found[folded[0]].append((character, folded))
    return dict(found)


def first_keys(
    rows: QuerySet[EntryRow] | None,
    prefixes: list[str],
    after: str,
    limit: int,
    *,
    descending: bool,
    live: bool = False,
    before: str = "",
) -> list[str]:
    """Return up to `limit` keys that start with one of `prefixes` and sort after `after`.

    `prefixes` must be sorted. If `rows` isn't None, only keys from that queryset are returned. Pass
    `live=True` if that queryset excludes deleted and expired keys. If `before` isn't empty, the
    keys also sort before it.
    """
    found: list[str] = []
    for prefix in reversed(prefixes) if descending else prefixes:
        keys, left = None, limit - len(found)
        column, chosen = "key", _within(EntryRow.objects.all(), "key", prefix, after, before)
        if live and rows is not None and chosen[MAX_ROWS:].exists():
            keys = _first_live_keys(rows, prefix, after, before, left, descending=descending)
        if keys is None:
            if rows is not None:
                column = "unindexed" if chosen[FEW:].exists() else "key"
                chosen = _within(rows.alias(unindexed=_UNINDEXED), column, prefix, after, before)
            ordered = chosen.order_by(f"-{column}" if descending else column)
            keys = list(ordered.values_list("key", flat=True)[:left])
        found += keys
        if len(found) == limit:
            break
    return found


def _first_live_keys(
    rows: QuerySet[EntryRow], prefix: str, after: str, before: str, limit: int, *, descending: bool
) -> list[str] | None:
    """Return the first `limit` keys of the node's listing that are also in `rows`.

    Return None if the caller should search the table instead. That is the case if the node can't
    list its keys immediately, or if more than `FEW` of them would have to be looked up.
    """
    found: list[str] = []
    try:
        node = dispatch.running_node()
        if not node.ready or node.stale == Mark.WORKER:
            return None
        keys: Iterator[str] = (entry.key for entry in services.entries(prefix=prefix, after=after))
        keys = takewhile(lambda key: not before or key < before, keys)
        if descending:
            # The node lists keys only in ascending order, so read them all first.
            ascending = list(islice(keys, FEW + 1))
            if len(ascending) > FEW:
                return None
            keys = reversed(ascending)
        examined = 0
        while len(found) < limit and (chunk := list(islice(keys, MAX_ROWS))):
            if (examined := examined + len(chunk)) > FEW:
                return None
            matching = set(rows.filter(key__in=chunk).values_list("key", flat=True))
            found += [key for key in chunk if key in matching]
    except GossipError:
        return None
    return found[:limit]


def _within(
    rows: QuerySet[EntryRow], column: str, prefix: str, after: str, before: str
) -> QuerySet[EntryRow]:
    # Both `after` and `prefix` are lower bounds, but filter only by the greater one. Given both,
    # SQLite may start its scan at the smaller one.
    bounds = {"gt": after} if after >= prefix else {"gte": prefix}
    if end := min(filter(None, (prefix_end(prefix), before)), default=""):
        bounds["lt"] = end
    return rows.filter(**{f"{column}__{lookup}": text for lookup, text in bounds.items()})


def prefix_end(prefix: str) -> str | None:
    """Return the exclusive upper bound of the strings with this prefix, or None if there is none.

    Strings are ordered by code point. SQLite compares UTF-8 bytes, which gives the same order.
    """
    head = prefix.rstrip(_LAST)
    if not head:
        return None
    # Skip the code points between U+D7FF and U+E000. They are surrogates, which UTF-8 can't encode.
    successor = "\ue000" if head[-1] == "\ud7ff" else chr(ord(head[-1]) + 1)
    return head[:-1] + successor


def alias(key: str) -> str:
    """Return the escaped form of a key that is safe in URLs and forms. Most keys are unchanged."""
    return key.replace(".", "\\u002e") if key in {".", ".."} else visible(key)


def now() -> int:
    """Return the current Unix time in milliseconds."""
    return time.time_ns() // 1_000_000


class _ChoiceFilter(admin.SimpleListFilter):
    def options(self) -> Options:
        raise NotImplementedError

    def lookups(self, _request: HttpRequest, _model_admin: Any) -> list[tuple[str, str]]:
        return [(value, label) for value, (label, _) in self.options().items()]

    def queryset(self, _request: HttpRequest, queryset: QuerySet[Any]) -> QuerySet[Any]:
        if (value := self.value()) is None:
            return queryset
        if (option := self.options().get(value)) is None:
            raise IncorrectLookupParameters(value)
        return queryset.filter(option[1])


class StateFilter(_ChoiceFilter):
    """Filters entries by whether they have a value, will expire, or are deleted or expired."""

    title = parameter_name = "state"

    def options(self) -> Options:
        """Return the choices for entries that have a value, will expire, or are deleted or expired.

        An entry that will expire later matches both of the first two choices.
        """
        has_value, later = Q(value__isnull=False), Q(expires_at__gt=now())
        return {
            "live": ("Has a value", has_value & (Q(expires_at__isnull=True) | later)),
            "expiring": ("Will expire", has_value & later),
            "deleted": ("Deleted or expired", ~has_value | Q(expires_at__lte=now())),
        }


class WrittenFilter(_ChoiceFilter):
    """Filters entries by when they were written, according to the writer's clock."""

    title, parameter_name = "time of writing", "written"

    def options(self) -> Options:
        """Return options for the last hour, day and week, and one for anything older."""
        recent = {
            value: (label, Q(timestamp__gte=now() - span))
            for value, (label, span) in _SPANS.items()
        }
        return recent | {"earlier": ("Earlier", ~recent["week"][1])}


class WriterFilter(_ChoiceFilter):
    """Filters entries by the node that wrote them."""

    title = parameter_name = "writer"

    def options(self) -> Options:
        """Return two choices: written by this node, and written by any other node.

        A separate choice for each writer would need a table scan.
        """
        here = Q(origin__in=NodeRow.objects.values("node_id"))
        return {"here": ("This node", here), "others": ("Other nodes", ~here)}


class AfterKeyFilter(admin.SimpleListFilter):
    """Shows in the sidebar that the list starts after a given key, with a link to the beginning.

    This class filters nothing. `EntryList` applies its parameter.
    """

    title, parameter_name, label = "position", "key__gt", "After"

    def lookups(self, _request: HttpRequest, _model_admin: Any) -> list[tuple[str, str]]:
        """Return a single choice that shows the key, or none if the parameter is unset."""
        return [(key, f"{self.label} {key}")] if (key := self.value()) else []

    def queryset(self, _request: HttpRequest, queryset: QuerySet[Any]) -> QuerySet[Any]:
        """Return the rows unchanged."""
        return queryset


class BeforeKeyFilter(AfterKeyFilter):
    """Shows the position of a list that continues in descending order."""

    parameter_name, label = "key__lt", "Before"
