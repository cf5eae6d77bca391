from concurrent.futures import ThreadPoolExecutor

import pytest
from django.db import connections
from msgspec.structs import replace

from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import NEW, SyncStatus
from gossip.models import NodeRow, StandingRow
from gossip.stores.loading import begin_epoch
from gossip.stores.rows import upsert_entries
from gossip.stores.sync_status import is_complete, write_sync_status

SETTLED = SyncStatus(together=3, floor=4, contact=5, withheld=("a", "b"), inherited=6)


def started(alias: str, wall: int = 1_000_000) -> SyncStatus:
    return begin_epoch("me", wall, alias=alias).sync_status


def test_database_stays_incomplete_after_import_until_marked_complete(
    either: str,
) -> None:
    upsert_entries(either, [Entry("imported", 1, b"1")])
    assert not is_complete(either)
    assert [started(either), started(either)] == [NEW, NEW]
    assert not is_complete(either)
    write_sync_status(either, SETTLED)
    assert [started(either), started(either)] == [SETTLED, SETTLED]
    assert is_complete(either)


def test_database_from_earlier_release_counts_as_complete_and_joined(either: str) -> None:
    NodeRow.objects.using(either).create(node_id="me", incarnation=900, clock_floor=0)
    assert is_complete(either)
    assert [started(either), started(either)] == [SyncStatus(contact=900)] * 2


def test_last_contact_time_is_updated_if_an_older_release_has_run_on_the_database(
    either: str,
) -> None:
    started(either)
    write_sync_status(either, SETTLED)
    NodeRow.objects.using(either).update(incarnation=2_000_000)
    expected = replace(SETTLED, contact=2_000_000, inherited=None)
    assert [started(either, 3_000_000), started(either, 4_000_000)] == [expected, expected]


@pytest.mark.parametrize("part", ["standing", "withheld", "incarnation"])
@pytest.mark.parametrize(
    "damage", ["content = x'37'", "content = CAST(x'ff' AS TEXT)", "checksum = 1", "part = 'x'"]
)
def test_damaged_sync_status_marks_database_incomplete_at_startup(
    alias: str, part: str, damage: str
) -> None:
    started(alias)
    write_sync_status(alias, SETTLED)
    with connections[alias].cursor() as cursor:
        cursor.execute(f"UPDATE gossip_standing SET {damage} WHERE part = %s", [part])
    assert not started(alias).complete
    assert not is_complete(alias)
    write_sync_status(alias, SETTLED)
    assert started(alias) == SETTLED


def test_saving_sync_status_does_not_rewrite_its_unchanged_list_of_keys(alias: str) -> None:
    write_sync_status(alias, SETTLED)
    before = connections[alias].connection.total_changes
    write_sync_status(alias, replace(SETTLED, contact=60_005))
    assert connections[alias].connection.total_changes == before + 1
    assert StandingRow.objects.using(alias).count() == 2


def test_completeness_check_returns_false_when_racing_with_first_node_start(
    alias: str,
) -> None:
    def start_before_the_second(execute, sql, *arguments):
        if "gossip_node" in sql:
            with ThreadPoolExecutor(1) as other:
                other.submit(begin_epoch, "0xme", 1, alias=alias).result()
        return execute(sql, *arguments)

    with connections[alias].execute_wrapper(start_before_the_second):
        assert not is_complete(alias)
