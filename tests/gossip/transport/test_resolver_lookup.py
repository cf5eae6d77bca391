"""Looking up host names without delaying the rest of the process."""

import asyncio
import threading
from typing import Any

import pytest

from gossip.transport.resolver import MAX_PENDING, Lookups
from tests.support.child_process import run_python
from tests.support.waiting import DEADLINE, PROMPTLY, until


class Server:
    """A fake `getaddrinfo` that blocks until the test sets `answers`."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.answers = threading.Event()

    def __call__(self, host: str, port: object, **hints: Any) -> list[Any]:
        self.asked.append(host)
        self.answers.wait(30)
        return [(2, 1, 6, "", ("192.0.2.1", 0)), (2, 1, 6, "", ("192.0.2.1", 0))]


async def test_lookup_removes_duplicate_addresses() -> None:
    server = Server()
    server.answers.set()
    assert await Lookups(server)("a.example") == ["192.0.2.1"]


async def test_unresponsive_name_servers_do_not_block_default_thread_pool() -> None:
    server = Server()
    look_up = Lookups(server)
    pending = [asyncio.create_task(look_up(f"{number}.example")) for number in range(MAX_PENDING)]
    await until(lambda: len(server.asked) == MAX_PENDING)
    # The default thread pool must stay available, because it serves pages, logins and static files.
    assert await asyncio.wait_for(asyncio.to_thread(lambda: "served"), PROMPTLY) == "served"
    with pytest.raises(TimeoutError):
        await look_up("one.too.many.example")
    server.answers.set()
    assert await asyncio.gather(*pending) == [["192.0.2.1"]] * MAX_PENDING
    assert await look_up("one.too.many.example") == ["192.0.2.1"]


async def test_retry_after_timeout_reuses_lookup_in_progress() -> None:
    server = Server()
    look_up = Lookups(server, timeout=0.05)
    for _ in range(3):
        with pytest.raises(TimeoutError):
            await look_up("slow.example")
    assert server.asked == ["slow.example"]
    server.answers.set()

    async def found() -> list[str]:
        while True:
            try:
                return await look_up("slow.example")
            except TimeoutError:
                continue

    assert await asyncio.wait_for(found(), DEADLINE) == ["192.0.2.1"]


async def test_lookup_can_be_retried_after_thread_fails_to_start(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    server = Server()
    server.answers.set()
    look_up = Lookups(server, timeout=5)

    def refuse(_thread: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patched:
        patched.setattr(threading.Thread, "start", refuse)
        with pytest.raises(RuntimeError):
            await look_up("a.example")
    assert await look_up("a.example") == ["192.0.2.1"]


@pytest.mark.slow
def test_hung_lookup_does_not_delay_process_exit() -> None:
    program = """
import asyncio, time
from gossip.transport.resolver import Lookups

async def main():
    try:
        await Lookups(lambda *_, **__: time.sleep(60), timeout=0.1)("silent.example")
    except TimeoutError:
        print("ended")

asyncio.run(main())
"""
    ended = run_python("-c", program, timeout=20)
    assert (ended.stdout, ended.stderr) == ("ended\n", "")
