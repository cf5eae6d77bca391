import asyncio

from structlog.testing import capture_logs

from gossip.core.machine.effects import Dial
from gossip.core.machine.events import DialFailed
from gossip.runtime.connections import DialRunner
from gossip.runtime.interfaces import Dialer, DialRefused, Hub
from gossip.runtime.tasks import cancel
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.runtime_fakes import MemoryWire
from tests.support.waiting import until

DIAL = Dial("ws://peer.example/ws", loopback_allowed=False)


async def dialed(dialer: Dialer) -> tuple[Listening, list[DialFailed]]:
    """Run one connection attempt, and return the hub and the reported failures."""
    hub, failures = Listening(), list[DialFailed]()
    await DialRunner(dialer, hub, failures.append).run(DIAL)
    return hub, failures


async def test_refused_connection_reports_dial_failed_with_cause() -> None:
    async def dialer(dial: Dial, hub: Hub) -> None:
        raise DialRefused("nothing listens", refused=True)

    _, failures = await dialed(dialer)
    assert failures == [DialFailed(DIAL.url, refused=True, detail="nothing listens")]


async def test_dialer_exception_is_logged_and_reported_as_dial_failed() -> None:
    async def dialer(dial: Dial, hub: Hub) -> None:
        raise ValueError("a bug")

    with capture_logs() as logs:
        _, failures = await dialed(dialer)
    assert failures == [DialFailed(DIAL.url, refused=False)]
    assert [line["event"] for line in logs] == ["dialer_failed"]


async def test_dialer_returning_without_connection_reports_dial_failed() -> None:
    async def dialer(dial: Dial, hub: Hub) -> None:
        return

    _, failures = await dialed(dialer)
    assert failures == [DialFailed(DIAL.url, refused=False)]


async def test_exception_after_connecting_is_not_reported_as_failed_connection_attempt() -> None:
    async def dialer(dial: Dial, hub: Hub) -> None:
        hub.opened(MemoryWire(), dialed=dial.url)
        raise ValueError("a bug, later")

    with capture_logs():
        hub, failures = await dialed(dialer)
    [link] = hub.links
    assert (link.dialed, link.frames, link.codes) == (DIAL.url, [], [None])
    assert failures == []


async def test_cancelling_dial_task_closes_connection() -> None:
    async def dialer(dial: Dial, hub: Hub) -> None:
        hub.opened(MemoryWire(), dialed=dial.url)
        await asyncio.Event().wait()

    hub, failures = Listening(), list[DialFailed]()
    dialing = asyncio.create_task(DialRunner(dialer, hub, failures.append).run(DIAL))
    await until(lambda: hub.links)
    await cancel(dialing)
    [link] = hub.links
    assert (link.frames, link.codes, failures) == ([], [None], [])
