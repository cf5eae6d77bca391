"""A process compares its settings with those of the worker."""

import asyncio
from contextlib import AsyncExitStack
from unittest.mock import Mock

import pytest
from structlog.testing import capture_logs

from gossip.conf import load
from gossip.core.errors import Unavailable
from gossip.rpc import settings_check
from gossip.rpc.client import RpcClient
from gossip.rpc.server import Address, RpcServer
from gossip.runtime.tasks import cancel
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import DEADLINE, until


class OlderWorker:
    """A fake RPC client whose worker rejects the connection for comparing settings."""

    session = "first"
    attempts = 0

    async def wait_connected(self, within):
        await asyncio.sleep(0)

    async def connect(self, path):
        self.attempts += 1
        raise Unavailable("HTTP 404")


async def test_rejected_comparison_is_retried_only_after_pause(tmp_path, monkeypatch):
    monkeypatch.setattr(settings_check, "RELOAD_INTERVAL", DEADLINE)
    upstream = OlderWorker()
    following = asyncio.create_task(settings_check.follow(upstream, load({}, tmp_path)))
    for _ in range(20):
        await asyncio.sleep(0)
    assert not following.done()
    await cancel(following)
    assert upstream.attempts == 1


@pytest.fixture
def reports(monkeypatch):
    """The functions that the worker has registered with the health check."""
    registered = []
    monkeypatch.setattr(settings_check, "register_problems", registered.append)
    monkeypatch.setattr(settings_check, "unregister_problems", registered.remove)
    return registered


@pytest.fixture
async def following(tmp_path, monkeypatch):
    """Return a function that starts comparing two processes with different members files."""
    monkeypatch.setattr(settings_check, "RELOAD_INTERVAL", 0.001)

    def settings(name):
        (tmp_path / name).write_text(f"{name}\n")
        return load({"GOSSIP_MEMBERS_FILE": str(tmp_path / name)}, tmp_path)

    server = RpcServer(Listening(), FakeNode(), settings=settings("worker"))
    address = Address(1, "127.0.0.1", await server.open("127.0.0.1"))

    async def find():
        return address

    def follow():
        task = asyncio.create_task(settings_check.follow(client, settings("web")))
        stack.push_async_callback(cancel, task)
        return task

    client = RpcClient(find)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(server.close)
        stack.push_async_callback(client.close)
        await client.begin()
        yield follow


async def test_difference_is_reported_until_file_is_corrected(
    reports, following, tmp_path, monkeypatch
):
    differing = Mock(wraps=settings_check.differing)
    monkeypatch.setattr(settings_check, "differing", differing)
    with capture_logs() as logs:
        following()
        await until(lambda: reports and reports[0]())
        assert "differ in GOSSIP_MEMBERS_FILE" in reports[0]()[0]
        await until(lambda: differing.call_count >= 4)
        (tmp_path / "web").write_text("worker\n")
        await until(lambda: reports[0]() == ())
    # Each of the two processes logs the difference once.
    assert [line["names"] for line in logs] == ["GOSSIP_MEMBERS_FILE"] * 2


async def test_difference_is_no_longer_reported_after_process_disconnects(reports, following):
    task = following()
    await until(lambda: reports and reports[0]())
    await cancel(task)
    await until(lambda: not reports)
