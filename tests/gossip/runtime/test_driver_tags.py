"""How the driver commits, rejects and restores tags."""

import asyncio
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from gossip.core.errors import WriteRefused, WriteUnanswered
from gossip.core.machine.events import TagRequested
from gossip.runtime import saved_tags
from gossip.runtime.driver import Driver
from gossip.runtime.interfaces import TakenOver
from gossip.runtime.tasks import cancel
from gossip.runtime.timers import instant
from tests.support.fakes.runtime_fakes import MemoryJournal, ScriptedNode, no_fetcher
from tests.support.waiting import until

ROLE = TagRequested("role", "web", None)


class TaggedNode(ScriptedNode):
    """Has room for only one tag whose name starts with "big"."""

    def check_tag(self, name, value, pending):
        names = {name, *pending, *(event.name for event in self.events)}
        if sum(each.startswith("big") for each in names) > 1:
            raise WriteRefused("tags", "the tags are too large")
        if name == "refused":
            raise WriteRefused("invalid", "this tag isn't allowed")


@pytest.fixture
def node():
    return TaggedNode()


@pytest.fixture
def clock(monkeypatch):
    """Stop the clock by which saved tags expire. A test advances it by changing `wall`."""
    now = SimpleNamespace(wall=instant().wall)
    monkeypatch.setattr(saved_tags, "instant", lambda: now)
    return now


@pytest.fixture
async def driver(node):
    made = Driver(node, dialer=None, fetcher=no_fetcher, journal=MemoryJournal())
    yield made
    await made.close()


async def test_invalid_tag_is_rejected(driver, node):
    with pytest.raises(WriteRefused, match="isn't allowed"):
        await driver.tag(TagRequested("refused", "v", None))
    assert node.events == []


async def test_stopping_node_rejects_tag(driver, node):
    await driver.settle()
    with pytest.raises(WriteRefused, match="stopping"):
        await driver.tag(ROLE)
    assert node.events == []


async def test_replaced_worker_rejects_tag(driver, node):
    async def check():
        raise TakenOver("another worker runs the node")

    driver.guard = SimpleNamespace(late=True, check=check)
    with pytest.raises(WriteRefused, match="stopping"):
        await driver.tag(ROLE)
    assert node.events == []


async def test_worker_with_late_lease_accepts_tag_after_successful_check(driver, node):
    async def check():
        driver.guard.late = False

    driver.guard = SimpleNamespace(late=True, check=check)
    await driver.tag(ROLE)
    assert node.events == [ROLE]


async def test_invalid_tag_of_previous_worker_is_dropped_with_warning(driver, node):
    with capture_logs() as logs:
        driver.restore_tags({"refused": ("v", None), "role": ("web", None)})
    assert node.events == [ROLE]
    assert [line["tag"] for line in logs] == ["refused"]


async def test_expired_tag_is_not_restored(driver, node):
    now = instant().wall
    driver.restore_tags({"over": ("v", now - 1), "left": ("v", now + 3_600_000)})
    [event] = node.events
    assert event.name == "left"
    assert 0 < event.lifetime <= 3_600_000


async def committing(driver, event):
    """Begin a change, and return its task, the tags to commit, and the journal's callback."""
    driver.journal.held = True
    task = asyncio.create_task(driver.tag(event))
    await until(lambda: driver.journal.tag_commits)
    return task, *driver.journal.tag_commits.pop()


async def test_tag_is_applied_and_acknowledged_only_after_commit(driver, node):
    task, tags, finish = await committing(driver, ROLE)
    assert tags == {"role": ("web", None)}
    assert not task.done()
    assert node.events == []
    finish(None)
    await task
    assert node.events == [ROLE]


async def test_tag_whose_commit_failed_is_neither_applied_nor_saved_later(driver, node):
    task, _, finish = await committing(driver, ROLE)
    finish("disk I/O error")
    with pytest.raises(WriteRefused, match="disk I/O error") as refused:
        await task
    assert refused.value.reason == "journal"
    assert node.events == []
    task, tags, finish = await committing(driver, TagRequested("zone", "a", None))
    finish(None)
    await task
    assert list(tags) == ["zone"]


async def test_renewal_extends_lifetime_although_commit_fails(driver, node):
    renewal = TagRequested("role", "web", 3_600_000)
    await driver.tag(renewal)
    task, _, finish = await committing(driver, renewal)
    finish("disk I/O error")
    with pytest.raises(WriteRefused):
        await task
    assert node.events == [renewal, renewal]


async def test_renewal_does_not_wait_for_failing_database(driver, node):
    renewal = TagRequested("role", "web", 3_600_000)
    await driver.tag(renewal)
    driver.journal.error = "database is locked"
    with pytest.raises(WriteRefused, match="locked"):
        await driver.tag(renewal)
    assert node.events == [renewal, renewal]


async def test_renewal_stops_waiting_for_hanging_database(driver, node, monkeypatch):
    monkeypatch.setattr(saved_tags, "MIN_PATIENCE", 0)
    await driver.tag(TagRequested("role", "web", 3_600_000))
    task, _, _ = await committing(driver, TagRequested("role", "web", 300))
    await until(task.done)
    with pytest.raises(WriteUnanswered, match="renewed"):
        await task
    assert len(node.events) == 2


async def test_only_first_renewal_waits_for_hanging_commit(driver, node, monkeypatch):
    monkeypatch.setattr(saved_tags, "MIN_PATIENCE", 0)
    zone = TagRequested("zone", "a", 3_600_000)
    for tag in zone, TagRequested("role", "web", 3_600_000):
        await driver.tag(tag)
    first, _, finish = await committing(driver, TagRequested("role", "web", 300))
    await until(first.done)
    second = asyncio.create_task(driver.tag(zone))
    await until(second.done)
    assert [type(each.exception()) for each in (first, second)] == [WriteUnanswered] * 2
    finish(None)
    third, _, finish = await committing(driver, zone)
    finish(None)
    await third


async def test_renewal_stops_waiting_before_another_tag_expires(driver, clock, monkeypatch):
    monkeypatch.setattr(saved_tags, "MIN_PATIENCE", 0)
    long = TagRequested("zone", "a", 3_600_000)
    for tag in long, TagRequested("role", "web", 300):
        await driver.tag(tag)
    task, _, _ = await committing(driver, long)
    await until(task.done)
    with pytest.raises(WriteUnanswered, match="renewed"):
        await task


async def test_slow_commit_keeps_renewals_made_in_meantime(driver, node, clock):
    renewal = TagRequested("role", "web", 3_600_000)
    await driver.tag(renewal)
    slow, _, finish = await committing(driver, TagRequested("zone", "a", None))
    clock.wall += 3_000_000
    driver.journal.error = "the store has not answered"
    with pytest.raises(WriteRefused):
        await driver.tag(renewal)
    finish(None)
    await slow
    clock.wall += 3_000_000
    driver.journal.error = None
    node.events.clear()
    task, _, finish = await committing(driver, renewal)
    assert node.events == [renewal]
    finish(None)
    await task


async def test_committed_tag_is_applied_after_caller_is_cancelled(driver, node):
    task, _, finish = await committing(driver, ROLE)
    await cancel(task)
    finish(None)
    assert node.events == [ROLE]


async def test_concurrent_changes_are_all_saved(driver):
    first, _, finish = await committing(driver, ROLE)
    second = asyncio.create_task(driver.tag(TagRequested("zone", "a", None)))
    await asyncio.sleep(0)
    finish(None)
    await until(lambda: driver.journal.tag_commits)
    tags, finish = driver.journal.tag_commits.pop()
    finish(None)
    await asyncio.gather(first, second)
    assert list(tags) == ["role", "zone"]


async def test_tag_does_not_wait_behind_commit_to_hanging_database(driver):
    task, _, _ = await committing(driver, ROLE)
    driver.journal.error = "the store has not answered"
    with pytest.raises(WriteRefused, match="has not answered"):
        await driver.tag(TagRequested("zone", "a", None))
    await driver.close()
    with pytest.raises(WriteUnanswered):
        await task


async def queued(driver, *events):
    """Begin these changes during a commit, end that commit, and return their tasks."""
    first, _, finish = await committing(driver, ROLE)
    tasks = [asyncio.create_task(driver.tag(event)) for event in events]
    await asyncio.sleep(0)
    finish(None)
    await first
    return tasks


@pytest.mark.parametrize("renewed", [False, True])
async def test_waiting_changes_share_one_commit(driver, renewed):
    events = [TagRequested(f"s{number}", "up", 3_600_000) for number in range(50)]
    for event in events if renewed else ():
        await driver.tag(event)
    tasks = await queued(driver, *events)
    [(tags, finish)] = driver.journal.tag_commits
    assert len(tags) == 51
    assert not any(task.done() for task in tasks)
    finish(None)
    await until(lambda: all(task.done() for task in tasks))
    await asyncio.gather(*tasks)


async def test_shared_commit_applies_changes_in_order(driver, node):
    events = [TagRequested("zone", value, None) for value in ("a", None, "b")]
    tasks = await queued(driver, *events)
    tags, finish = driver.journal.tag_commits.pop()
    assert tags["zone"] == ("b", None)
    finish(None)
    await asyncio.gather(*tasks)
    assert node.events == [ROLE, *events]


@pytest.mark.parametrize(("error", "winner"), [(None, "big1"), ("disk I/O error", "big2")])
async def test_only_one_waiting_tag_is_given_remaining_space(driver, node, error, winner):
    tasks = await queued(driver, *(TagRequested(name, "v", None) for name in ("big1", "big2")))
    tags, finish = driver.journal.tag_commits.pop()
    assert list(tags) == ["role", "big1"]
    driver.journal.held = False
    finish(error)
    results = await asyncio.gather(*tasks, return_exceptions=True)
    assert [result is None for result in results] == [winner == "big1", winner == "big2"]
    assert [event.name for event in node.events] == ["role", winner]


async def test_waiting_change_fails_when_node_stops(driver):
    first, _, _ = await committing(driver, ROLE)
    second = asyncio.create_task(driver.tag(TagRequested("zone", "a", None)))
    await asyncio.sleep(0)
    await driver.close()
    await until(lambda: first.done() and second.done())
    assert [type(each.exception()) for each in (first, second)] == [WriteUnanswered] * 2
