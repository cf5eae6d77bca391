"""The list of entries, whose table is too large to count or sort: search, pagination and filters.

The search finds keys by a prefix in any case. `ILIKE` would read every row, and knows only ASCII in
SQLite and in PostgreSQL's collation "C". So the search is a skip scan of the index of keys: it
reads one key, and jumps to the next text that could still be a case variant of the prefix. Case is
as `str.casefold` defines it.

Django puts a row's primary key into URLs, forms, messages and its log, where not every text
survives: a browser turns a line break into CRLF and resolves `..`, and PostgreSQL refuses U+0000.
So the rows that Django gets have an `alias` as primary key, and `literal` returns the stored one.
"""

import time
from collections import defaultdict
from collections.abc import Mapping
from functools import cache
from typing import Any, Final

from django.contrib import admin
from django.contrib.admin.options import IncorrectLookupParameters
from django.db.models import F, Func, Q, QuerySet
from django.http import HttpRequest

from gossip.columns import AnyText
from gossip.models import EntryRow, NodeRow
from gossip.utils.escaping import visible

MAX_ROWS: Final = 1_000
"""The most rows that all pages of one list show together. Later rows need a search prefix or a
start key, because the database reads all rows that an offset skips."""
JUMPS: Final = 1_000
"""The most queries with which a search looks for the prefix in another case. A prefix of n letters
has 2^n such variants."""
FEW: Final = 20_000
"""Most keys whose rows a filter fetches through the index. For more, one pass over the table is
quicker: the index jumps all over the file."""
_LAST: Final = "\U0010ffff"
_CASED: Final = 0x20000
"""The code point from which on no character has an upper and a lower case."""
_UNINDEXED: Final = Func(F("key"), template="(%(expressions)s || '')", output_field=AnyText())
_HOUR: Final = 3_600_000
_SPANS: Final = {
    "hour": ("In the last hour", _HOUR),
    "day": ("In the last 24 hours", 24 * _HOUR),
    "week": ("In the last 7 days", 7 * 24 * _HOUR),
}

Options = Mapping[str, tuple[str, Q]]
"""For each value in the URL: its label, and the rows that it selects."""


class TooManyCaseVariants(Exception):
    """The search gave up after `JUMPS` queries."""


def case_variants(prefix: str) -> list[str]:
    """Return the beginnings of stored keys that equal the prefix but for case, in order."""
    if not prefix:
        return [""]
    folded, keys = prefix.casefold(), EntryRow.objects.order_by("key").values_list("key", flat=True)
    found: list[str] = []
    start: str | None = min(_letters(folded))
    for _ in range(JUMPS):
        if start is None or (key := keys.filter(key__gte=start).first()) is None:
            return found
        variant, start = _compare(key, folded)
        if variant is not None:
            found.append(variant)
    raise TooManyCaseVariants


def _compare(key: str, folded: str) -> tuple[str | None, str | None]:
    """Return the key's prefix that matches `folded`, and the next text at which to seek a match.

    Each is None if there is none.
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
    """Return the characters with which a variant of this text can begin."""
    others = _by_first_letter().get(folded[0], ())
    # One character may stand for several: `ß` begins a variant of `sst`, and is one of `s`.
    return {folded[0], *(each for each, its in others if its.startswith(folded[: len(its)]))}


@cache
def _by_first_letter() -> dict[str, list[tuple[str, str]]]:
    """Map a first letter to the characters whose case folding begins with it, and their folds."""
    found = defaultdict(list)
    for character in map(chr, range(_CASED)):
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
) -> list[str]:
    """Return the first keys that have one of these ordered prefixes, and sort after `after`.

    `rows`: only the keys of these rows; None for all.
    """
    found: list[str] = []
    for prefix in reversed(prefixes) if descending else prefixes:
        column, chosen = "key", _within(EntryRow.objects.all(), "key", prefix, after)
        if rows is not None:
            column = "unindexed" if chosen[FEW:].exists() else "key"
            chosen = _within(rows.alias(unindexed=_UNINDEXED), column, prefix, after)
        ordered = chosen.order_by(f"-{column}" if descending else column)
        found += ordered.values_list("key", flat=True)[: limit - len(found)]
        if len(found) == limit:
            break
    return found


def _within(rows: QuerySet[EntryRow], column: str, prefix: str, after: str) -> QuerySet[EntryRow]:
    # Pass only one lower bound: given two, SQLite may start its scan at the lower one.
    bounds = {"gt": after} if after >= prefix else {"gte": prefix}
    if (end := prefix_end(prefix)) is not None:
        bounds["lt"] = end
    return rows.filter(**{f"{column}__{lookup}": text for lookup, text in bounds.items()})


def prefix_end(prefix: str) -> str | None:
    """Return the first text after all that begin with this prefix; None if there is none.

    Texts are in order of code points. SQLite orders by the bytes of UTF-8, which is the same.
    """
    head = prefix.rstrip(_LAST)
    if not head:
        return None
    # Between these two are only surrogates, which UTF-8 cannot encode.
    successor = "\ue000" if head[-1] == "\ud7ff" else chr(ord(head[-1]) + 1)
    return head[:-1] + successor


def alias(key: str) -> str:
    """Return the text that stands for a primary key; for most keys, the key itself."""
    return key.replace(".", "\\u002e") if key in {".", ".."} else visible(key)


def now() -> int:
    """Return the wall time in milliseconds."""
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
    """Entries by whether they have a value, and for how long."""

    title = parameter_name = "state"

    def options(self) -> Options:
        """Return the states; an entry that expires later has a value as well."""
        has_value, later = Q(value__isnull=False), Q(expires_at__gt=now())
        return {
            "live": ("Has a value", has_value & (Q(expires_at__isnull=True) | later)),
            "expiring": ("Will expire", has_value & later),
            "deleted": ("Deleted or expired", ~has_value | Q(expires_at__lte=now())),
        }


class WrittenFilter(_ChoiceFilter):
    """Entries by their age, on the writer's clock."""

    title, parameter_name = "time of writing", "written"

    def options(self) -> Options:
        """Return the spans of time up to now, and all that is older."""
        recent = {
            value: (label, Q(timestamp__gte=now() - span))
            for value, (label, span) in _SPANS.items()
        }
        return recent | {"earlier": ("Earlier", ~recent["week"][1])}


class WriterFilter(_ChoiceFilter):
    """Entries by the node that wrote them."""

    title = parameter_name = "writer"

    def options(self) -> Options:
        """Return two groups only: listing all writers would scan the table for every page."""
        here = Q(origin__in=NodeRow.objects.values("node_id"))
        return {"here": ("This node", here), "others": ("Other nodes", ~here)}


class AfterKeyFilter(admin.SimpleListFilter):
    """Shows that a list begins after a key, and links back. The list itself applies it."""

    title, parameter_name = "position", "key__gt"

    def lookups(self, _request: HttpRequest, _model_admin: Any) -> list[tuple[str, str]]:
        """Return the present position, if there is one."""
        return [(key, f"After {key}")] if (key := self.value()) else []

    def queryset(self, _request: HttpRequest, queryset: QuerySet[Any]) -> QuerySet[Any]:
        """Return the rows unchanged."""
        return queryset
