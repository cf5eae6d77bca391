from concurrent.futures import ThreadPoolExecutor

import pytest
from django.db import connections
from django.test.utils import CaptureQueriesContext

from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import NEW, SyncStatus
from gossip.models import NodeRow
from gossip.stores.damage import gap
from gossip.stores.loading import begin_epoch
from gossip.stores.rows import upsert_entries
from gossip.stores.sync_status import proven_sync_status, write_parts, write_sync_status

SETTLED = SyncStatus(together=3, floor=4, contact=5, inherited=6)


def started(alias: str, wall: int = 1_000_000) -> SyncStatus:
    return begin_epoch("me", wall, alias=alias).sync_status


def test_database_stays_incomplete_after_import_until_marked_complete(
    either: str,
) -> None:
    upsert_entries(either, [Entry("imported", 1, b"1")])
    assert not proven_sync_status(either).complete
    assert [started(either), started(either)] == [NEW, NEW]
    assert not proven_sync_status(either).complete
    write_sync_status(either, SETTLED)
    assert [started(either), started(either)] == [SETTLED, SETTLED]
    assert proven_sync_status(either).complete


def test_database_from_earlier_release_counts_as_complete_and_joined(either: str) -> None:
    NodeRow.objects.using(either).create(node_id="me", incarnation=900, clock_floor=0)
    assert proven_sync_status(either).complete
    assert [started(either), started(either)] == [SyncStatus(contact=900)] * 2


def test_stored_status_with_withheld_keys_is_loaded(either: str) -> None:
    started(either)
    write_parts(either, standing={"floor": 4, "contact": 5, "withheld": []}, withheld=["a", "b"])
    assert started(either) == SyncStatus(floor=4, contact=5)


@pytest.mark.parametrize(
    "damage", ["content = x'37'", "content = CAST(x'ff' AS TEXT)", "checksum = 1", "part = 'x'"]
)
def test_damaged_sync_status_marks_database_incomplete_at_startup(alias: str, damage: str) -> None:
    started(alias)
    write_sync_status(alias, SETTLED)
    with connections[alias].cursor() as cursor:
        cursor.execute(f"UPDATE gossip_standing SET {damage} WHERE part = 'standing'")
    assert not started(alias).complete
    assert not proven_sync_status(alias).complete
    write_sync_status(alias, SETTLED)
    assert started(alias) == SETTLED


def test_saving_unchanged_sync_status_writes_nothing(alias: str) -> None:
    write_sync_status(alias, SETTLED)
    before = connections[alias].connection.total_changes
    write_sync_status(alias, SETTLED)
    assert connections[alias].connection.total_changes == before


def test_completeness_check_returns_false_when_racing_with_first_node_start(
    alias: str,
) -> None:
    def start_before_the_second(execute, sql, *arguments):
        if "gossip_node" in sql:
            with ThreadPoolExecutor(1) as other:
                other.submit(begin_epoch, "0xme", 1, alias=alias).result()
        return execute(sql, *arguments)

    with connections[alias].execute_wrapper(start_before_the_second):
        assert not proven_sync_status(alias).complete


def test_check_for_missing_key_reads_sync_status_once(alias: str) -> None:
    write_sync_status(alias, SETTLED)
    with CaptureQueriesContext(connections[alias]) as queries:
        assert gap(key="missing", alias=alias) is None
    assert sum("gossip_standing" in query["sql"] for query in queries) == 1
