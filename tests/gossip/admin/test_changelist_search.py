"""The admin's index-based key search returns the same results as comparing every key."""

from itertools import product

import pytest

from gossip.admin import changelist
from gossip.core.replica.entries import Entry
from gossip.models import EntryRow
from gossip.stores.rows import upsert_entries

pytestmark = pytest.mark.django_db

LETTERS = "sSßẞſtﬆσςΣİi\x00\U0001e900\U0001e922\U0010ffff"
KEYS = sorted("".join(each) for length in (1, 2) for each in product(LETTERS, repeat=length))


def store(keys: list[str]) -> None:
    upsert_entries("default", [Entry(key, 1 + place % 2, b"1") for place, key in enumerate(keys)])


@pytest.mark.slow
def test_prefix_search_is_case_insensitive_for_unicode_keys() -> None:
    store(KEYS)
    for prefix in (*LETTERS, "SS", "sss", "sst", "ßt", "ΣΣ", "i\u0307i", "x", ""):
        found = changelist.first_keys(
            None, changelist.case_variants(prefix), "", 999, descending=False
        )
        assert found == [key for key in KEYS if key.casefold().startswith(prefix.casefold())]


@pytest.mark.parametrize("few", [1, 1_000])
@pytest.mark.parametrize("descending", [False, True])
def test_filtered_search_returns_same_keys_with_index_or_table_scan(
    monkeypatch: pytest.MonkeyPatch, few: int, descending: bool
) -> None:
    monkeypatch.setattr(changelist, "FEW", few)
    store(KEYS)
    rows = EntryRow.objects.filter(version=1)
    found = changelist.first_keys(
        rows, changelist.case_variants("s"), "Sß", 20, descending=descending
    )
    wanted = [key for key in KEYS[::2] if key.casefold().startswith("s") and key > "Sß"]
    assert found == sorted(wanted, reverse=descending)[:20]


def test_upper_bound_of_prefix_search_handles_highest_code_point_and_surrogates() -> None:
    assert changelist.prefix_end("\U0010ffff") is None
    assert changelist.prefix_end("a\U0010ffff") == "b"
    assert changelist.prefix_end("a\ud7ff") == "a\ue000"
