"""The admin's list of entries with a filter that hides many deleted keys."""

import pytest
from django.db import connection

from gossip.admin import changelist
from gossip.admin.changelist import MAX_ROWS
from gossip.core.replica.entries import Entry
from gossip.models import EntryRow
from gossip.services import Unavailable
from gossip.stores.rows import upsert_entries

pytestmark = [pytest.mark.slow, pytest.mark.django_db]

LIST = "/admin/gossip/entryrow/"
FAR_FUTURE = 4_000_000_000_000


def store(fake, entries):
    upsert_entries("default", entries)
    fake.hold(*entries)


def tombstones(start, stop):
    return [Entry(f"jobs/m{number:05}", 1, None) for number in range(start, stop)]


def keys_and_steps(client, query):
    """Return the listed keys, and the number of instructions that SQLite ran, in hundreds."""
    steps = []
    connection.connection.set_progress_handler(lambda: steps.append(1), 100)
    try:
        response = client.get(LIST + query)
    finally:
        connection.connection.set_progress_handler(None, 0)
    return [row.key for row in response.context["cl"].result_list], len(steps)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("?state=live", ["jobs/a", "jobs/z"]),
        ("?state=live&q=JOBS/", ["jobs/a", "jobs/z"]),
        ("?state=live&o=-1", ["jobs/z", "jobs/a"]),
        ("?state=live&key__gt=jobs/a", ["jobs/z"]),
        ("?state=live&o=-1&key__lt=jobs/z", ["jobs/a"]),
        ("?state=expiring", ["jobs/z"]),
    ],
)
def test_database_work_does_not_grow_with_tombstones(client, fake, query, expected):
    store(fake, [Entry("jobs/a", 1, b"1"), Entry("jobs/z", 1, b"1", FAR_FUTURE)])
    store(fake, tombstones(0, 2 * MAX_ROWS))
    _, before = keys_and_steps(client, query)
    store(fake, tombstones(2 * MAX_ROWS, 8 * MAX_ROWS))
    keys, after = keys_and_steps(client, query)
    assert keys == expected
    assert after < 1.5 * before


@pytest.mark.parametrize(
    ("trouble", "value"), [("unavailable", Unavailable("no answer")), ("catching_up", True)]
)
def test_list_uses_database_if_node_cannot_list(client, fake, trouble, value):
    store(fake, [*tombstones(0, 2 * MAX_ROWS), Entry("jobs/z", 1, b"1")])
    setattr(fake, trouble, value)
    assert keys_and_steps(client, "?state=live")[0] == ["jobs/z"]


@pytest.mark.parametrize("few", [MAX_ROWS, 3 * MAX_ROWS])
@pytest.mark.parametrize("descending", [False, True])
@pytest.mark.parametrize("limit", [5, MAX_ROWS])
def test_result_is_same_whether_node_or_table_supplies_keys(
    fake, monkeypatch, few, descending, limit
):
    monkeypatch.setattr(changelist, "FEW", few)
    entries = [Entry(f"{number:05}", 1 + number % 3, b"1") for number in range(2_500)]
    store(fake, entries)
    rows = EntryRow.objects.filter(version=1)
    found = changelist.first_keys(rows, [""], "", limit, descending=descending, live=True)
    assert found == sorted((entry.key for entry in entries[::3]), reverse=descending)[:limit]
