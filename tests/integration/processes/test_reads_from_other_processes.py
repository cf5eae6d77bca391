"""Tests reads from a process other than the worker, such as a management command.

Such a process caches the entries that it reads, but must never return an outdated one. In these
tests, `kept(key)` returns whether the key is cached.
"""

import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from gossip.rpc.read_cache import MAX_BYTES
from tests.integration.node_settings import SETTINGS
from tests.support.clients.raw_sockets import listens
from tests.support.network.ports import free_port
from tests.support.nodes import earlier_releases
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.sites.python_process import Shell, shell
from tests.support.waiting import eventually


@pytest.fixture
def reader(node: NodeProcess) -> Iterator[Shell]:
    node.bring_up()
    with shell(node) as made:
        # The first change after a reader attaches invalidates its whole cache. Make that change
        # here, so that it doesn't affect the tests.
        keep(made, "k", None)
        node.client.set("k", 1)
        keep(made, "k", 1)
        yield made


def keep(reader: Shell, key: str, value: object) -> None:
    wanted = [True, value, True]
    eventually(lambda: reader(f"connect(), value({key!r}), kept({key!r})") == wanted)


def test_cached_reader_sees_every_acknowledged_write(node: NodeProcess, reader: Shell) -> None:
    keep(reader, "absent", None)
    for number in range(100):
        node.client.set("k", number)
        assert reader("value('k'), value('k')") == [number, number]
    node.client.set("absent", 1)
    assert reader("value('absent')") == 1
    assert reader("services.delete('k').deleted, value('k'), kept('k')") == [True, None, True]
    batch = "services.batch([services.Write('k', 7), services.Write('absent', 7)])"
    assert reader(f"{batch}\nvalue('k'), value('absent')") == [7, 7]


def test_cached_read_works_while_node_and_connection_thread_are_frozen(
    node: NodeProcess, reader: Shell
) -> None:
    node.client.set("other", 1)
    keep(reader, "absent", None)
    reader("block()")
    node.pause()
    assert reader("value('k'), list(services.get_many(['k', 'absent']))") == [1, ["k"]]


WATCH = """
import asyncio
old, heard, began = [], [], threading.Event()
async def follow():
    async with services.watch(key="k") as changes:
        began.set()
        async for change in changes:
            if (await services.aget("k")).version < change.entry.version:
                old.append(change.entry.data)
            heard.append(change.entry.data)
threading.Thread(target=asyncio.run, args=(follow(),), daemon=True).start()
began.wait(30)
"""


def test_read_after_watch_event_is_never_older_than_the_event(
    node: NodeProcess, reader: Shell, tmp_path: Path
) -> None:
    settings = {**SETTINGS, "GOSSIP_BOOTSTRAP_PEERS": node.url}
    with NodeProcess(free_port(), tmp_path / "peer", settings=settings) as peer:
        assert reader(WATCH) is True
        for number in range(100):
            peer.client.set("k", number)
        eventually(lambda: reader("heard[-1:]") == [99])
        assert reader("old") == []


def test_cached_entry_expires_on_time_while_node_is_frozen(
    node: NodeProcess, reader: Shell
) -> None:
    ends = reader("services.set('brief', 1, ttl=2).expires_at")
    reader("value('brief')")
    # Pause the node so that it can't notify the reader when the entry expires.
    node.pause()
    assert reader(f"time.sleep(max(0, {ends} / 1000 - time.time()))\nkept('brief')") is False
    node.resume()
    keep(reader, "brief", None)


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_node_restart_invalidates_cache_before_reader_notices_disconnect(
    node: NodeProcess, reader: Shell, end: str
) -> None:
    reader("block()")
    getattr(node, end)()
    assert reader("interface.client.connected, kept('k')") == [True, False]
    node.bring_up()
    node.client.set("k", 2)
    assert reader("kept('k'), unblocked.set(), value('k')") == [False, None, 2]
    keep(reader, "k", 2)


@pytest.mark.full
def test_cache_is_invalid_after_standby_replaces_frozen_worker() -> None:
    with (
        TemporaryDirectory() as directory,
        ScaledNode(Path(directory, "node"), web=1, workers=2, settings=SETTINGS) as scaled,
        shell(scaled.web[0]) as reader,
    ):
        (client,) = scaled.clients
        client.set("k", 1)
        keep(reader, "k", 1)
        reader("block()")
        scaled.active.pause()
        eventually(lambda: client.post("k", 2).status == 201)
        assert reader("kept('k'), unblocked.set(), value('k')") == [False, None, 2]
        keep(reader, "k", 2)


FORK = """
if (child := os.fork()) == 0:
    seen = value("k"), services.set("k", 2).data, value("k"), connect(), kept("k")
    os._exit(seen != (1, 2, 2, True, True))
os.waitpid(child, 0)[1], value("k")
"""


def test_forked_process_has_own_cache(reader: Shell) -> None:
    assert reader(FORK) == [0, 2]


ENGINE = """
from gossip.runtime.change_counters import ChangeCounters
counters = ChangeCounters()
location = counters.location()
counters.extend(lambda: float("inf"))
if (child := os.fork()) == 0:
    time.sleep(60)
    os._exit(0)
child, location.pid, location.descriptor, location.name, location.now
"""


def test_change_counters_become_invalid_when_node_dies_even_if_child_process_survives(
    node: NodeProcess,
) -> None:
    with shell(node) as engine, shell(node) as reader:
        child, *location = engine(ENGINE)
        try:
            reader("from gossip.runtime.change_counters import CounterReader, Location\nNone")
            opened = f"(it := CounterReader.open(Location(*{location}), 0))"
            assert reader(f"{opened}.valid") is True
            engine.process.kill()
            engine.process.wait()
            assert reader("it.valid") is False
            assert reader(opened) is None
        finally:
            with suppress(ProcessLookupError):
                os.kill(child, signal.SIGKILL)


def test_reads_are_not_cached_without_shared_memory(node: NodeProcess) -> None:
    node.bring_up()
    with shell(node) as reader:
        # Simulate a reader in another container, which can't open the worker's shared memory
        # through `/proc/<pid>`.
        reader(
            "from gossip.runtime import change_counters as counters\n"
            "counters.Path = lambda _, path=counters.Path: path('/proc/0/fd/0')\nNone"
        )
        for number in range(2):
            node.client.set("k", number)
            assert reader("connect(), value('k'), kept('k')") == [True, number, False]


MEMORY = """
import tracemalloc
services.batch([services.Write(f"large{number}", "x" * 60_000) for number in range(10)])
tracemalloc.start()
for round in range(30):
    services.get_many(f"{round} {number:0400}" for number in range(1_000))
len(services.get_many(f"large{number}" for number in range(10))), tracemalloc.get_traced_memory()[1]
"""


@pytest.mark.full
def test_read_cache_memory_is_bounded(reader: Shell) -> None:
    found, peak = reader(MEMORY)
    assert found == 10
    assert peak < 1.25 * MAX_BYTES


MANY = """
from gossip.cache import GossipCache
import asyncio
cache, asked, call = GossipCache("", {}), [], interface.client.call
cache.set_many({f"flag{number}": number for number in range(0, 40, 2)})
cache.set_many({f"large{number}": "x" * 60_000 for number in range(40)})
interface.client.call = lambda method, *arguments: asked.append(method) or call(method, *arguments)
def counted(read, name, end, begin=0):
    asked.clear()
    return len(read([f"{name}{number}" for number in range(begin, end)])), len(asked)
awaited = lambda keys: asyncio.run(cache.aget_many(keys))
None
"""


def test_get_many_uses_one_call_unless_key_count_or_size_exceeds_limit(reader: Shell) -> None:
    assert reader(MANY) is None
    assert reader("counted(cache.get_many, 'flag', 20)") == [10, 1]
    assert reader("counted(cache.get_many, 'flag', 20)") == [10, 0]
    assert reader("counted(awaited, 'flag', 40, 20)") == [10, 1]
    assert reader("counted(cache.get_many, 'flag', 501)") == [20, 2]
    assert reader("counted(cache.get_many, 'large', 40)") == [40, 3]


@pytest.mark.parametrize("end", ["kill", "stop", "pause"])
def test_reads_fall_back_to_database_while_node_is_down_or_frozen(
    node: NodeProcess, reader: Shell, end: str
) -> None:
    node.client.set("k", 2)
    getattr(node, end)()
    many = "list(services.get_many([*map(str, range(100)), 'k']))"
    reads = f"value('k'), value('absent'), {many}, [each.key for each in services.entries()]"
    assert reader(reads) == [2, None, ["k"], ["k"]]
    eventually(lambda: reader("services.set('k', 3)").startswith("NoEngine"))
    with shell(node) as recycled:
        assert recycled(reads) == [2, None, ["k"], ["k"]]


@pytest.mark.full
def test_process_names_cause_if_worker_runs_another_release(tmp_path: Path) -> None:
    old = NodeProcess(free_port(), tmp_path / "node")
    code = earlier_releases.checkout(tmp_path / "code", earlier_releases.NEWEST_RELEASE)
    # The current code has the last release's version until the next release is made.
    (code / "gossip/version.py").write_text('__version__ = "0.0.1"\n')
    earlier_releases.run_from(old, code)
    with old:
        old.client.set("k", 1)
        with shell(old) as reader:
            assert reader("value('k'), services.cluster.mark()") == [1, "worker"]
            assert "runs another release" in reader("services.set('k', 2)")
            assert "runs another release" in " ".join(reader("logged"))


READS = "value('k'), list(services.get_many(['k', 'absent'])), len(list(services.entries()))"


@pytest.mark.parametrize("green", [False, True], ids=["threads", "gevent"])
def test_database_fallback_warns_once_per_minute_during_long_node_outage(
    node: NodeProcess, green: bool
) -> None:
    node.bring_up()
    node.client.set("k", 1)
    node.kill()
    for file in node.data_dir.iterdir():
        os.utime(file, (0, 0))
    with shell(node, green=green) as reader:
        assert reader(READS) == reader(READS) == [1, ["k"], 1]
        (warning,) = reader("logged")
        assert "node_missing" in warning
        assert "It may be busy or loading its keys." in warning
        assert str(node.data_dir) in warning
        # This is the value that the process would send in the `Gossip-Stale` header.
        assert reader("services.cluster.mark()") == "worker"
        reader("time.monotonic = lambda real=time.monotonic: real() + 60\nNone")
        assert reader("value('k'), value('k'), len(logged)") == [1, 1, 2]


@pytest.mark.parametrize("green", [False, True], ids=["threads", "gevent"])
def test_database_fallback_raises_for_missing_key_if_node_never_caught_up(
    node: NodeProcess, green: bool
) -> None:
    silent = f"ws://127.0.0.1:{free_port()}/ws"
    node.settings |= {"GOSSIP_BOOTSTRAP_PEERS": silent, "GOSSIP_FOUND_AFTER": "never"}
    node.start()
    eventually(lambda: listens(node.port) and node.client.post("k", 1).status == 201)
    node.stop()
    with shell(node, green=green) as reader:
        assert reader("value('k')") == 1
        for read in (
            "value('absent')",
            "services.get_many(['k', 'absent'])",
            "list(services.entries())",
        ):
            assert reader(read).startswith("Unavailable: the node has not caught up")


@pytest.mark.full
def test_process_on_other_machine_falls_back_to_database_without_lock_file() -> None:
    with (
        TemporaryDirectory() as directory,
        ScaledNode(Path(directory, "node"), web=1, workers=1, settings=SETTINGS) as scaled,
        shell(scaled.web[0]) as reader,
    ):
        scaled.clients[0].set("k", 1)
        scaled.active.kill()
        (scaled.data_dir / "engine.lock").unlink()
        # Pretend to use PostgreSQL, because with SQLite the worker can't be on another machine.
        reader("from django.db import connection\nconnection.vendor = 'postgresql'\nNone")
        eventually(lambda: reader("value('k')") == 1)


def test_mutating_returned_value_does_not_affect_later_reads(
    node: NodeProcess, reader: Shell
) -> None:
    node.client.set("k", [1])
    keep(reader, "k", [1])
    assert reader("value('k').append(2), value('k')") == [None, [1]]


def test_read_raises_and_creates_no_database_if_node_never_ran(node: NodeProcess) -> None:
    with shell(node) as reader:
        error = reader("value('k')")
    assert error.startswith("NoEngine")
    assert f"GOSSIP_DATA_DIR={node.data_dir}." in error
    assert "rungossip" in error
    assert not list(node.data_dir.glob("*.sqlite3"))


def test_reading_missing_key_raises_and_is_not_cached_until_node_has_synced(
    node: NodeProcess, tmp_path: Path
) -> None:
    with NodeProcess(free_port(), tmp_path / "peer", settings=SETTINGS) as peer:
        peer.client.set("k", 1)
        peer.pause()
        node.settings["GOSSIP_BOOTSTRAP_PEERS"] = peer.url
        with shell(node) as reader:
            reader("None")
            node.start()
            # Connect first, because a read from the database raises the same error.
            eventually(lambda: reader("connect()") is True)
            eventually(lambda: "first node needs no" in str(reader("value('k')")))
            assert reader("kept('k'), interface.stale") == [False, "provisional"]
            peer.resume()
            eventually(
                lambda: reader("value('k'), value('absent'), interface.stale") == [1, None, None]
            )


DAMAGE = """
from django.db import connection
connection.cursor().execute("UPDATE gossip_entry SET version = version + 1 WHERE key = 'damaged'")
connection.close()
"""


@pytest.mark.full
def test_reading_damaged_key_raises_until_key_is_rewritten(
    node: NodeProcess, reader: Shell
) -> None:
    node.client.set("damaged", 1)
    keep(reader, "damaged", 1)
    node.stop()
    assert reader(DAMAGE) is None
    node.bring_up()
    assert "damaged" in {it.split(":")[0] for it in node.client.health()["reasons"]}
    keep(reader, "k", 1)
    for read in ("value('damaged')", "services.get_many(['k', 'damaged'])") * 2:
        assert reader(read).startswith("Unsure")
    assert reader("services.delete('k').deleted, value('k')") == [True, None]
    node.client.set("damaged", 2)
    assert reader("value('damaged')") == 2


ATTACH = """
from dataclasses import replace
from pathlib import Path
from gossip.scaled import attached
block = attached(replace(settings.GOSSIP, data_dir=Path({!r})), within=30)
block.__enter__()
"""


def test_attached_context_manager_directs_reads_and_writes_to_another_node(
    node: NodeProcess, reader: Shell, tmp_path: Path
) -> None:
    with NodeProcess(free_port(), tmp_path / "other", settings=SETTINGS) as other:
        assert reader(ATTACH.format(str(other.data_dir))) is None
        assert reader("value('k'), services.set('k', 2).data") == [None, 2]
        assert (node.client.data(), other.client.data()) == ({"k": 1}, {"k": 2})
        assert "attached to another node" in reader("attached(settings.GOSSIP).__enter__()")
    # The attached node has stopped. The read must not fall back to the project's database, which
    # belongs to a different node.
    assert reader("value('k')").startswith("Unavailable")
    assert reader("block.__exit__(None, None, None), value('k')") == [False, 1]
