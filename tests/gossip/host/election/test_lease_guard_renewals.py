"""When `LeaseGuard` renews the lease, and what it concludes from a renewal."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from gossip.host.election.lease_guard import RENEWALS_PER_TERM, LeaseGuard
from gossip.runtime.interfaces import TakenOver
from gossip.runtime.tasks import cancel
from tests.support.fakes.loop_clock import advance_clock
from tests.support.waiting import DEADLINE, until


@pytest.fixture
def lease():
    return Mock(term=100 * DEADLINE, renew=AsyncMock(return_value=True))


@pytest.fixture
def guard(lease):
    return LeaseGuard(
        lease,
        1,
        outage=Mock(ongoing=False),
        epoch_holds=AsyncMock(return_value=True),
        announce=AsyncMock(),
        clock=lambda: 0.0,
    )


async def test_guard_waits_between_renewals(guard, lease):
    running = asyncio.create_task(guard.run())
    try:
        for renewals in (1, 2):
            await until(lambda renewals=renewals: lease.renew.await_count >= renewals)
            for _ in range(20):
                await asyncio.sleep(0)
            assert lease.renew.await_count == renewals
            advance_clock(lease.term / RENEWALS_PER_TERM)
    finally:
        await cancel(running)


async def test_takeover_overrides_recent_confirmation(guard, lease):
    assert not guard.late
    lease.renew.return_value = False
    with pytest.raises(TakenOver):
        await guard.run()
    assert guard.late


async def test_cancelled_guard_cancels_pending_renewal(guard, lease):
    renewal = asyncio.Future()
    lease.renew = Mock(return_value=renewal)
    running = asyncio.create_task(guard.run())
    await until(lambda: lease.renew.called)
    await cancel(running)
    assert renewal.cancelled()
