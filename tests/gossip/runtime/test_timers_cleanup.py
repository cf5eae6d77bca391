"""`Timers` keeps nothing of a timer that has fired."""

import asyncio
import weakref

from gossip.core.machine.effects import SetTimer
from gossip.runtime.timers import Timers, instant
from tests.support.waiting import until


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
