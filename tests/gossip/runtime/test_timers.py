import asyncio
import time
import weakref

from structlog.testing import capture_logs

from gossip.core.machine.effects import SetTimer
from gossip.core.machine.events import Event, TimerFired
from gossip.runtime.timers import Timers, instant
from tests.support.waiting import until


async def test_timer_fires_once_and_not_early() -> None:
    fired: list[Event] = []
    timers = Timers(fired.append)
    due = instant().monotonic + 0.01
    timers.set(SetTimer("round", 3, due))
    await until(lambda: fired)
    assert fired == [TimerFired("round", 3)]
    assert instant().monotonic >= due


async def test_timer_replaces_earlier_timer_with_same_name() -> None:
    fired: list[Event] = []
    timers = Timers(fired.append)
    now = instant().monotonic
    timers.set(SetTimer("round", 1, now))
    timers.set(SetTimer("round", 2, now))
    timers.set(SetTimer("probe", 1, now + 0.01))
    await until(lambda: len(fired) >= 2)
    assert fired == [TimerFired("round", 2), TimerFired("probe", 1)]


async def test_cleared_timers_do_not_fire() -> None:
    fired: list[Event] = []
    timers = Timers(fired.append)
    now = instant().monotonic
    timers.set(SetTimer("cleared", 1, now))
    timers.clear()
    timers.set(SetTimer("kept", 1, now))
    await until(lambda: fired)
    assert fired == [TimerFired("kept", 1)]


async def test_timer_lag_is_recorded_in_histogram() -> None:
    fired: list[Event] = []
    timers = Timers(fired.append)
    timers.set(SetTimer("round", 1, instant().monotonic - 3600))
    await until(lambda: fired)
    assert timers.lag.read().counts[-1] == 1
    assert timers.lag.read().sum >= 3600


async def test_blocked_event_loop_logs_one_warning_with_remedy(monkeypatch):
    fired = asyncio.Queue()
    subject = Timers(fired.put_nowait)
    with capture_logs() as logs:
        monkeypatch.setattr("gossip.runtime.timers.LATE_WARNING_AFTER", 100)
        subject.set(SetTimer(timer="overdue", at=time.monotonic() - 200, generation=1))
        await fired.get()
        assert logs == []
        monkeypatch.setattr("gossip.runtime.timers.LATE_WARNING_AFTER", 0.01)
        for name in "ab":
            subject.set(SetTimer(timer=name, at=time.monotonic(), generation=1))
            time.sleep(0.02)  # noqa: ASYNC251
            await fired.get()
    [line] = logs
    assert line["event"] == "loop_held_up"
    assert "rungossip --no-web" in line["remedy"]


class Name(str):
    """A string that supports weak references."""

    __slots__ = ("__weakref__",)


async def test_fired_timer_is_released():
    fired, name = asyncio.Event(), Name("round")
    timers, reference = Timers(lambda _: fired.set()), weakref.ref(name)
    timers.set(SetTimer(name, 1, instant().monotonic))
    del name
    await until(fired.is_set)
    assert reference() is None
