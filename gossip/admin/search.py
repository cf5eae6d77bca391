"""Finds keys by a prefix in any case, without reading the whole table.

`ILIKE` would read every row, and knows only ASCII in SQLite and in PostgreSQL's collation "C". So
the search walks the index of keys: it reads one key, and jumps to the next text that could still
be a spelling of the prefix. Case is as `str.casefold` has it.
"""

from collections import defaultdict
from functools import cache
from typing import Final

from django.db.models import F, Func, QuerySet

from gossip.columns import AnyText
from gossip.models import EntryRow

JUMPS: Final = 1_000
"""Queries in which a search looks for spellings. A prefix of n letters has 2^n of them."""
FEW: Final = 20_000
"""Most keys whose rows a filter fetches through the index. For more, one pass over the table is
quicker: the index jumps all over the file."""
_LAST: Final = "\U0010ffff"
_CASED: Final = 0x20000
"""No character from here on has a case."""
_UNINDEXED: Final = Func(F("key"), template="(%(expressions)s || '')", output_field=AnyText())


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
        spelling, start = _compare(key, folded)
        if spelling is not None:
            found.append(spelling)
    raise TooManyCaseVariants


def _compare(key: str, folded: str) -> tuple[str | None, str | None]:
    """Return the spelling with which the key begins, and the next text at which one may begin."""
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
    """Return the characters with which a spelling of this text can begin."""
    others = _by_first_letter().get(folded[0], ())
    # One character may stand for several: `ß` begins a spelling of `sst`, and is one of `s`.
    return {folded[0], *(each for each, its in others if its.startswith(folded[: len(its)]))}


@cache
def _by_first_letter() -> dict[str, list[tuple[str, str]]]:
    """Return each character that folding changes, with the result, by that result's beginning."""
    found = defaultdict(list)
    for character in map(chr, range(_CASED)):
        if (folded := character.casefold()) != character:
            found[folded[0]].append((character, folded))
    return dict(found)


def first_keys(
    rows: QuerySet[EntryRow] | None, prefixes: list[str], after: str, most: int, *, descending: bool
) -> list[str]:
    """Return the first keys that have one of these ordered prefixes, and come behind `after`.

    `rows`: only the keys of these rows; None for all.
    """
    found: list[str] = []
    for prefix in reversed(prefixes) if descending else prefixes:
        column, chosen = "key", _within(EntryRow.objects.all(), "key", prefix, after)
        if rows is not None:
            column = "unindexed" if chosen[FEW:].exists() else "key"
            chosen = _within(rows.alias(unindexed=_UNINDEXED), column, prefix, after)
        ordered = chosen.order_by(f"-{column}" if descending else column)
        found += ordered.values_list("key", flat=True)[: most - len(found)]
        if len(found) == most:
            break
    return found


def _within(rows: QuerySet[EntryRow], column: str, prefix: str, after: str) -> QuerySet[EntryRow]:
    # One lower bound only: of two, SQLite may begin at the lesser.
    bounds = {"gt": after} if after >= prefix else {"gte": prefix}
    if (end := following(prefix)) is not None:
        bounds["lt"] = end
    return rows.filter(**{f"{column}__{lookup}": text for lookup, text in bounds.items()})


def following(prefix: str) -> str | None:
    """Return the first text after all that begin with this prefix; None if there is none.

    Texts are in order of code points. SQLite orders by the bytes of UTF-8, which is the same.
    """
    head = prefix.rstrip(_LAST)
    if not head:
        return None
    # Between these two are only surrogates, which UTF-8 cannot encode.
    successor = "\ue000" if head[-1] == "\ud7ff" else chr(ord(head[-1]) + 1)
    return head[:-1] + successor
