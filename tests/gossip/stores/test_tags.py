"""Which run-time tags a node finds in its database at the next start."""

import asyncio
import os
import shutil

import pytest
from django.db import connections
from structlog.testing import capture_logs

from gossip.stores.loading import begin_epoch
from gossip.stores.location import KEY_FILE
from gossip.stores.sync_status import write_parts
from tests.gossip.stores.databases import execute
from tests.gossip.stores.journals import running

TAGS = {"shop": ("http://shop1:8080", None), "zone": ("b", 5)}


def start(alias, node_id="me", **options):
    return begin_epoch(node_id, 1, alias=alias, **options).tags


def save(alias, **options):
    start(alias, **options)
    write_parts(alias, tags=TAGS)
    connections[alias].close()


async def commit(journal):
    result = asyncio.get_running_loop().create_future()
    journal.commit_tags(TAGS, result.set_result)
    return await result


async def test_committed_tags_survive_restarts(either):
    async with running(either) as (journal, _):
        assert await commit(journal) is None
        for _ in range(2):
            assert await asyncio.to_thread(start, either) == TAGS


async def test_failed_commit_of_tags_is_reported_and_not_retried(alias):
    async with running(alias) as (journal, _):
        await asyncio.to_thread(execute, alias, "ALTER TABLE gossip_standing RENAME TO away")
        assert "gossip_standing" in await commit(journal)
        await asyncio.to_thread(execute, alias, "ALTER TABLE away RENAME TO gossip_standing")
    assert await asyncio.to_thread(start, alias) == {}


async def test_replaced_worker_cannot_commit_tags(alias):
    async with running(alias) as (journal, _):
        await asyncio.to_thread(start, alias)
        assert await commit(journal) is not None
    assert await asyncio.to_thread(start, alias) == {}


@pytest.mark.parametrize(
    ("before", "after"), [({"zone": "a"}, {"zone": "c"}), ({}, {"zone": "c"}), ({"zone": "a"}, {})]
)
def test_changed_setting_discards_only_tag_with_same_name(alias, before, after):
    save(alias, configured_tags=before)
    assert start(alias, configured_tags=before) == TAGS
    assert list(start(alias, configured_tags=after)) == ["shop"]
    assert list(start(alias, configured_tags=before)) == ["shop"]


@pytest.mark.parametrize("options", [{"node_id": "other"}, {"cluster": "other"}])
def test_tags_are_discarded_if_node_id_or_cluster_changes(alias, options):
    save(alias)
    assert start(alias, **options) == {}


def test_tags_are_discarded_after_older_release_has_run(alias):
    save(alias)
    execute(alias, "UPDATE gossip_node SET incarnation = incarnation + 1")
    assert start(alias) == {}


def test_copy_of_database_discards_tags_with_warning(alias, file):
    save(alias)
    shutil.copy2(file, file.with_name("copy")).replace(file)
    with capture_logs() as logs:
        assert start(alias) == {}
    [line] = logs
    assert "shop, zone" in line["detail"]


def test_directory_that_was_copied_over_original_files_discards_tags(alias, file):
    key = file.with_name(KEY_FILE)
    key.write_text("key")
    os.utime(key, (1, 1))
    save(alias)
    key.write_text("key")
    assert start(alias) == {}


@pytest.mark.full
def test_postgresql_table_that_was_recreated_by_restore_discards_tags(on_postgres):
    save(on_postgres)
    for statement in (
        "CREATE TABLE restored (LIKE gossip_standing INCLUDING ALL)",
        "INSERT INTO restored SELECT * FROM gossip_standing",
        "DROP TABLE gossip_standing",
        "ALTER TABLE restored RENAME TO gossip_standing",
    ):
        execute(on_postgres, statement)
    assert start(on_postgres) == {}


@pytest.mark.parametrize("part", ["tags", "tags_origin"])
def test_damaged_row_does_not_prevent_start(alias, part):
    save(alias)
    execute(alias, f"UPDATE gossip_standing SET checksum = checksum + 1 WHERE part = '{part}'")
    assert start(alias) == {}
