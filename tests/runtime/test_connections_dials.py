import asyncio

from structlog.testing import capture_logs

from gossip.core.effects import Dial
from gossip.core.events import DialFailed
from gossip.runtime.connections import DialRunner
from gossip.runtime.ports import Dialer, DialRefused, Hub, OpenLink, Wire
from gossip.runtime.tasks import cancel
from tests.support.runtime import MemoryWire, until

DIAL = Dial("ws://peer.example/ws", loopback_allowed=False)


class RecordingHub:
    """A hub that is its own only link and records what happens to it."""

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
    """Run one dial; return what the hub saw, and the failures."""
    hub, failures = RecordingHub(), list[DialFailed]()
    await DialRunner(dialer, hub, failures.append).run(DIAL)
    return hub, failures


async def test_a_refused_dial_reports_its_cause() -> None:
    async def dialer(dial: Dial, hub: Hub) -> None:
        raise DialRefused("nothing listens", refused=True)

    _, failures = await dialed(dialer)
    assert failures == [DialFailed(DIAL.url, refused=True, detail="nothing listens")]


async def test_an_exception_in_the_dialer_is_logged_and_fails_the_dial() -> None:
    async def dialer(dial: Dial, hub: Hub) -> None:
        raise ValueError("a bug")

    with capture_logs() as logs:
        _, failures = await dialed(dialer)
    assert failures == [DialFailed(DIAL.url, refused=False)]
    assert [line["event"] for line in logs] == ["dialer_failed"]


async def test_a_dialer_that_opens_no_link_is_reported_as_a_failed_dial() -> None:
    async def dialer(dial: Dial, hub: Hub) -> None:
        return

    _, failures = await dialed(dialer)
    assert failures == [DialFailed(DIAL.url, refused=False)]


async def test_a_dial_that_opened_a_link_reports_no_failure() -> None:
    async def dialer(dial: Dial, hub: Hub) -> None:
        hub.opened(MemoryWire(), dialed=dial.url)
        raise ValueError("a bug, later")

    with capture_logs():
        hub, failures = await dialed(dialer)
    assert (hub.dialed, hub.closed_with) == ([DIAL.url], [None])
    assert failures == []


async def test_a_cancelled_dial_closes_its_link() -> None:
    async def dialer(dial: Dial, hub: Hub) -> None:
        hub.opened(MemoryWire(), dialed=dial.url)
        await asyncio.Event().wait()

    hub, failures = RecordingHub(), list[DialFailed]()
    dialing = asyncio.create_task(DialRunner(dialer, hub, failures.append).run(DIAL))
    await until(lambda: hub.dialed)
    await cancel(dialing)
    assert (hub.closed_with, failures) == ([None], [])
