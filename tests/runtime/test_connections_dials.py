import asyncio

from structlog.testing import capture_logs

from gossip.core.effects import Dial
from gossip.core.events import DialFailed
from gossip.runtime.connections import DialRunner
from gossip.runtime.interfaces import Dialer, DialRefused, Hub, OpenLink, Wire
from gossip.runtime.tasks import cancel
from tests.support.runtime_fakes import MemoryWire, until

DIAL = Dial("ws://peer.example/ws", loopback_allowed=False)


class RecordingHub:
    """A fake `Hub` that also acts as the opened link, and records opens and closes."""

    def __init__(self) -> None:
        self.dialed: list[str | None] = []
        self.closed_with: list[int | None] = []

    def opened(
        self,
        wire: Wire,
        *,
        dialed: str | None = None,
        remote_is_loopback: bool = False,
        tls: bool = False,
    ) -> OpenLink:
        self.dialed.append(dialed)
        return self

    def received(self, data: str | bytes) -> bool:
        raise AssertionError(data)

    def stopped(self, size: int, fault: str | None = None, *, in_envelope: bool = False) -> bool:
        raise AssertionError(fault)

    async def room(self) -> None:
        pass

    def closed(self, code: int | None) -> None:
        self.closed_with.append(code)


async def dialed(dialer: Dialer) -> tuple[RecordingHub, list[DialFailed]]:
    """Run one connection attempt, and return the hub and the reported failures."""
    hub, failures = RecordingHub(), list[DialFailed]()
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
    assert (hub.dialed, hub.closed_with) == ([DIAL.url], [None])
    assert failures == []


async def test_cancelling_dial_task_closes_connection() -> None:
    async def dialer(dial: Dial, hub: Hub) -> None:
        hub.opened(MemoryWire(), dialed=dial.url)
        await asyncio.Event().wait()

    hub, failures = RecordingHub(), list[DialFailed]()
    dialing = asyncio.create_task(DialRunner(dialer, hub, failures.append).run(DIAL))
    await until(lambda: hub.dialed)
    await cancel(dialing)
    assert (hub.closed_with, failures) == ([None], [])
