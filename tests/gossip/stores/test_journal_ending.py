"""What a journal and its watchdog report once they have ended."""

import pytest

from gossip.core.machine.events import RequestId
from gossip.core.replica.entries import Entry
from gossip.stores.journal import ENDED, POLL_INTERVAL, Watchdog
from tests.gossip.stores.journals import running
from tests.support.fakes.loop_clock import advance_clock
from tests.support.waiting import until


async def test_journal_reports_error_after_unexpected_exception(alias):
    async with running(alias) as (journal, _):
        journal.commit(RequestId(1), Entry("version out of range", 2**63, b"1"))
        with pytest.raises(OverflowError):
            await journal.wait_ended()
        assert journal.error == ENDED


async def test_closed_journal_refuses_writes_without_reporting_error(alias):
    async with running(alias) as (journal, answers):
        pass
    journal.commit(RequestId(1), Entry("k", 1, b"1"))
    await answers.wait(1)
    assert answers.failed == {1: ENDED}
    assert journal.error is None


async def test_stopped_watchdog_no_longer_polls():
    polls = []
    Watchdog(lambda: polls.append("stopped"), polls.append).stop()
    other = Watchdog(lambda: polls.append("running"), polls.append)
    advance_clock(POLL_INTERVAL)
    await until(lambda: polls)
    other.stop()
    assert set(polls) == {"running"}
