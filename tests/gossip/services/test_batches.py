"""`services.batch`, `merge` and `delete_prefix`, on a node in memory."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from typing import Any

import msgspec
import pytest

from gossip import services
from gossip.core.machine.events import KeyWrite
from gossip.services import LIMITS, Absent, Entry, EntryFault, Write
from gossip.services.batches import batched
from gossip.testing import memory_node


@pytest.fixture(params=["thread", "coroutine"])
def call(request: pytest.FixtureRequest) -> Iterator[Any]:
    """A function that calls a service by name, using either its sync or its async version."""

    def calling(name: str, *arguments: Any, **named: Any) -> Any:
        if request.param == "thread":
            return getattr(services, name)(*arguments, **named)
        with ThreadPoolExecutor(1) as thread:
            work = getattr(services, f"a{name}")(*arguments, **named)
            return thread.submit(asyncio.run, work).result()

    with memory_node():
        yield calling


def state() -> dict[str, Any]:
    return {entry.key: entry.data for entry in services.entries()}


def megabyte(extra: int = 0) -> list[Write]:
    sizes = [LIMITS.batch_bytes // 8 - 3] * 8
    sizes[-1] += extra
    return [Write(str(number), "x" * size) for number, size in enumerate(sizes)]


def test_a_batch_has_a_result_for_each_write(call: Any) -> None:
    services.set("old", 1)
    null, nothing, old, raw = call(
        "batch",
        [
            Write("null", None, ttl=60, only_if=Absent()),
            Write("nothing", delete=True),
            Write("old", delete=True),
            Write("raw", msgspec.Raw(b"[1, 2]")),
        ],
    )
    assert (null.expires_at - null.timestamp, nothing, old.deleted) == (60_000, None, True)
    assert raw == services.get("raw")
    assert state() == {"null": None, "raw": [1, 2]}
    assert call("batch", []) == []


@pytest.mark.parametrize(
    ("write", "reason"),
    [
        (Write("good", 2), "batch"),
        (Write("k"), "batch"),
        (Write("k", 1, delete=True), "batch"),
        (Write("k", delete=True, ttl=1), "ttl"),
        (Write("k", 1, ttl=0), "ttl"),
        (Write("k", float("nan")), "value-json"),
        (Write("k" * 513, 1), "key"),
    ],
)
def test_invalid_write_fails_whole_batch_and_error_includes_key(
    call: Any, write: Write, reason: str
) -> None:
    with pytest.raises(EntryFault, match=write.key[:100]) as fault:
        call("batch", [Write("good", 1), write])
    assert (fault.value.reason, fault.value.key, state()) == (reason, write.key, {})


def test_batch_is_limited_to_1000_keys_and_one_megabyte(call: Any) -> None:
    for too_much in (megabyte(1), (Write(str(number), 1) for number in count())):
        with pytest.raises(EntryFault, match="at most") as fault:
            call("batch", too_much)
        assert (fault.value.reason, state()) == ("batch-size", {})
    assert len(call("batch", megabyte())) == 8
    assert len(call("batch", (Write(str(number), 1) for number in range(1_000)))) == 1_000


def test_merge_accepts_export_lines_and_entries_and_returns_number_applied(call: Any) -> None:
    services.set("newer here", 1)
    entries = [
        b'{"key":"twice","value":2,"version":7}',
        b'{"key":"twice","value":1,"version":5}',
        msgspec.Raw(b'{"key":"gone","deleted":true,"version":5}'),
        Entry("newer here", 5, b"2"),
        Entry("spaced", 5, b"[1, 2]"),
    ]
    assert [call("merge", entries), call("merge", entries)] == [3, 0]
    assert state() == {"newer here": 1, "spaced": [1, 2], "twice": 2}
    assert services.get("spaced") == Entry("spaced", 5, b"[1,2]")


@pytest.mark.parametrize(
    ("line", "key"),
    [(b"{", None), (b'{"key":"k","version":5}', "k"), (b'{"key":"k","value":1,"version":0}', "k")],
)
def test_invalid_export_line_fails_whole_merge(call: Any, line: bytes, key: str | None) -> None:
    with pytest.raises(EntryFault) as fault:
        call("merge", [Entry("good", 5, b"1"), line])
    assert (fault.value.key, state()) == (key, {})


def test_delete_prefix_supports_dry_run_and_rejects_empty_prefix(call: Any) -> None:
    services.batch(Write(f"p/{number}", 1) for number in range(1_000))
    services.batch([Write("p", 1), Write("p/last", 1), Write("p/0", delete=True), Write("p0", 1)])
    with pytest.raises(EntryFault, match="empty prefix"):
        call("delete_prefix", "")
    assert call("delete_prefix", "p/", dry_run=True) == 1_000
    assert call("delete_prefix", "p/") == 1_000
    assert state() == {"p": 1, "p0": 1}


def test_delete_prefix_finishes_all_batches_before_raising_unconfirmed(call: Any) -> None:
    for group in "ab":
        services.batch(Write(f"p/{group}{number}", 1) for number in range(600))
    with memory_node() as node:
        node.set_member("up")
        node.set_member("down", "lost")
        with pytest.raises(services.WriteUnconfirmed, match="not confirmed by down"):
            call("delete_prefix", "p/", copies="all")
        assert state() == {}


HALF = LIMITS.batch_bytes // 2


@pytest.mark.parametrize(
    ("sizes", "lengths"),
    [
        ([], []),
        ([HALF, HALF], [2]),
        ([HALF, HALF + 1], [1, 1]),
        ([HALF] * 5, [2, 2, 1]),
        ([2] * LIMITS.batch_keys, [LIMITS.batch_keys]),
        ([2] * (LIMITS.batch_keys + 1), [LIMITS.batch_keys, 1]),
    ],
    ids=["empty", "byte limit", "extra byte", "several parts", "key limit", "extra key"],
)
def test_writes_are_split_only_beyond_batch_limits(sizes, lengths):
    writes = [KeyWrite("k", b"1" * (size - 1)) for size in sizes]
    assert [len(part) for part in batched(writes)] == lengths
