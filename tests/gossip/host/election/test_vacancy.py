"""Tests for how a plain `rungossip` looks for the node's worker."""

import asyncio

import pytest
from structlog.testing import capture_logs

from gossip.conf import load
from gossip.host.election import presence
from gossip.host.election.vacancy import Vacancy
from gossip.host.redis.client import open_redis
from tests.support.network.ports import free_port
from tests.support.waiting import until

pytestmark = pytest.mark.slow


async def test_finding_worker_without_redis_reports_no_recovery(tmp_path, monkeypatch):
    url = f"redis://127.0.0.1:{free_port()}"
    async with open_redis(url) as redis:
        vacancy = Vacancy(load({"GOSSIP_REDIS_URL": url}, tmp_path), redis, own_redis=False)
        with capture_logs() as logged:
            confirming = asyncio.create_task(vacancy.confirm())
            await until(lambda: logged)
            monkeypatch.setattr(presence, "is_announced", lambda *_: True)
            assert not await confirming
    assert [each["event"] for each in logged] == ["lease_failing"]
