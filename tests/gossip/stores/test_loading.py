import tracemalloc
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from django.core.management import call_command
from django.db import connections, transaction
from structlog.testing import capture_logs

from gossip.core.errors import ConfigurationError
from gossip.core.replica.entries import Entry
from gossip.formats.spool import Spool
from gossip.stores.archive import export_chunks, merge, with_stored
from gossip.stores.loading import begin_epoch, load_entries, load_peers, restore_entries
from gossip.stores.migrating import prepare_database
from gossip.stores.rows import upsert_entries
from tests.gossip.stores.databases import execute


@pytest.mark.parametrize("count", [0, 1, 3, 4, 7])
def test_every_entry_is_loaded_once_in_the_order_of_keys(either: str, count: int) -> None:
    entries = [Entry(f"key-{number}", 1, b"0") for number in range(count)]
    upsert_entries(either, reversed(entries))
    batches = list(load_entries(batch=3, alias=either))
    assert [entry for batch in batches for entry in batch] == entries
    assert all(1 <= len(batch) <= 3 for batch in batches)


def test_tombstones_are_loaded_with_their_stored_hash(either: str) -> None:
    upsert_entries(either, [Entry("gone", 2, None, timestamp=5, origin="me")])
    ((gone,),) = load_entries(alias=either)
    assert gone.deleted
    assert gone._hashes == Entry("gone", 2, None).hashes()


def test_each_batch_can_be_loaded_from_different_thread(either: str) -> None:
    upsert_entries(either, [Entry(key, 1, b"0") for key in "abc"])
    batches = load_entries(batch=1, alias=either)
    keys = []
    for _ in range(3):
        with ThreadPoolExecutor(1) as pool:
            keys += [entry.key for entry in pool.submit(next, batches).result()]
    assert keys == ["a", "b", "c"]


def test_incarnation_is_greater_of_wall_time_and_previous_plus_one(either: str) -> None:
    incarnations = [begin_epoch("me", wall, alias=either)[0] for wall in (1_000, 1_000, 900, 5_000)]
    assert incarnations == [1_000, 1_001, 1_002, 5_000]


def test_each_start_increments_epoch_even_if_clock_or_node_id_changes(either: str) -> None:
    lives = [("me", 1_000), ("me", 900), ("you", 10**15), ("me", 1)]
    epochs = [begin_epoch(name, wall, alias=either).epoch for name, wall in lives]
    assert epochs == [1, 2, 3, 4]


def test_new_epoch_exceeds_epoch_seen_by_other_processes(either: str) -> None:
    seen = (0, 41, 7)
    assert [begin_epoch("a", 1, after_epoch=it, alias=either).epoch for it in seen] == [1, 42, 43]


def test_concurrent_first_starts_get_different_epochs(
    alias: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(connections.databases[alias]["OPTIONS"], "timeout", 60)
    with ThreadPoolExecutor(8) as pool:
        lives = list(pool.map(lambda _: begin_epoch("me", 1_000, alias=alias), range(8)))
    assert sorted(life.epoch for life in lives) == list(range(1, 9))
    assert sorted(life.incarnation for life in lives) == list(range(1_000, 1_008))


@pytest.mark.slow
def test_incarnation_keeps_increasing_after_upgrade_from_first_database_schema(empty: str) -> None:
    call_command("migrate", "gossip", "0001", database=empty, verbosity=0)
    execute(empty, "INSERT INTO gossip_node VALUES (1, 'me', 5000, 700)")
    prepare_database(alias=empty)
    assert begin_epoch("me", 1_000, alias=empty)[:2] == (5_001, 1)


def test_a_renamed_node_keeps_its_data_and_logs_the_change(either: str) -> None:
    upsert_entries(either, [Entry("k", 1, b"0")])
    begin_epoch("old", 1_000, alias=either)
    with capture_logs() as logs:
        assert begin_epoch("new", 900, alias=either).incarnation == 1_001
        begin_epoch("new", 900, alias=either)
    assert [(line["event"], line["before"], line["now"]) for line in logs] == [
        ("node_id_changed", "old", "new")
    ]
    assert list(load_entries(alias=either)) == [(Entry("k", 1, b"0"),)]


def test_damaged_member_row_raises_error_with_database_path(alias: str, file: Path) -> None:
    execute(
        alias,
        "INSERT INTO gossip_peer (node_id, public_key, region, capabilities, version,"
        " incarnation, last_seen) VALUES ('a', '', '', 'true', '', 0, 0)",
    )
    with pytest.raises(ConfigurationError, match=str(file)):
        load_peers(alias=alias)


def test_corrupt_database_file_raises_error_with_path(alias: str, file: Path) -> None:
    with transaction.atomic(using=alias):
        upsert_entries(alias, [Entry(f"key-{number}", 1, b"0") for number in range(2_000)])
    connections[alias].close()
    content = bytearray(file.read_bytes())
    content[4096 * 4 :] = b"\xa5" * (len(content) - 4096 * 4)
    file.write_bytes(content)
    with pytest.raises(ConfigurationError, match=f"{file} cannot be used: .*malformed"):
        list(load_entries(alias=alias))


@pytest.mark.parametrize("kept", [0.3, 0.501, 0.99])
def test_truncated_database_file_raises_error_with_path(
    alias: str, file: Path, kept: float
) -> None:
    with transaction.atomic(using=alias):
        upsert_entries(alias, [Entry(f"key-{number}", 1, b"0") for number in range(2_000)])
    connections[alias].close()
    content = file.read_bytes()
    file.write_bytes(content[: int(len(content) * kept)])
    with pytest.raises(ConfigurationError, match=f"{file} cannot be used: .*malformed"):
        list(load_entries(alias=alias))


def test_database_without_tables_raises_error_with_path(empty: str, file: Path) -> None:
    for read in (load_peers, lambda alias: begin_epoch("me", 1, alias=alias)):
        with pytest.raises(ConfigurationError, match=f"{file} cannot be used: no such table"):
            read(alias=empty)


def test_late_chunk_of_listing_costs_sqlite_no_more_than_first(alias: str) -> None:
    upsert_entries(alias, (Entry(f"{number:05}", 1, b"0") for number in range(5_000)))
    costs = []

    def count_instructions(execute, sql, params, many, context):
        context["connection"].connection.set_progress_handler(lambda: ticks.append(1), 10)
        return execute(sql, params, many, context)

    for after in "", "04900":
        ticks: list[int] = []
        with connections[alias].execute_wrapper(count_instructions):
            next(load_entries(10, after=after, alias=alias))
        costs.append(len(ticks))
    assert 0 < costs[1] < 2 * costs[0]


COUNT = 120
VALUE = b'"%b"' % (b"x" * 130_000)
KEYS = [f"{number:03}" for number in range(COUNT)]


def large(version=2):
    """Yield large entries that each have a separate copy of the value, as if read from a file."""
    return (Entry(key, version, bytes(bytearray(VALUE))) for key in KEYS)


def spooled(_alias):
    with closing(Spool()) as spool:
        for entry in large():
            spool.add(entry, 1, by_version=True)
        yield from spool


WORK = {
    "start": lambda alias: restore_entries(alias=alias),
    "export": lambda alias: export_chunks(alias=alias),
    "spool": spooled,
    "import": lambda alias: merge(large(3), alias=alias),
    "import of small, older values": lambda alias: merge(
        (Entry(key, 1, b"1") for key in KEYS), alias=alias
    ),
    "comparison": lambda alias: with_stored((Entry(key, 1, b"1") for key in KEYS), alias=alias),
    "commit": lambda alias: [upsert_entries(alias, [Entry(key, 3, VALUE) for key in KEYS])],
}


@pytest.mark.slow
@pytest.mark.parametrize("work", WORK)
def test_bulk_operations_keep_few_large_values_in_memory(either, work):
    upsert_entries(either, large())
    tracemalloc.start()
    try:
        deque(WORK[work](either), maxlen=0)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < COUNT * len(VALUE) / 2


@pytest.mark.slow
def test_chunks_cut_short_by_size_limit_skip_no_entries(either):
    upsert_entries(either, large())
    for steps in (load_entries(alias=either), restore_entries(alias=either)):
        assert [entry.key for step in steps for entry in step] == KEYS
    pairs = with_stored((Entry(key, 1, b"1") for key in ("absent", *KEYS)), alias=either)
    found = [(entry.key, stored and stored.version) for entry, stored in pairs]
    assert sorted(found) == [*((key, 2) for key in KEYS), ("absent", None)]
