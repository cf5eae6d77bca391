import asyncio

from structlog.testing import capture_logs

from gossip.core.machine.effects import Fetch
from gossip.core.machine.events import Fetched
from gossip.runtime.fetches import MAX_FETCHES, FetchRunner
from gossip.runtime.interfaces import Fetcher, FetchRefused
from gossip.runtime.tasks import Tasks
from tests.support.waiting import until


def fetch(host: str = "peer.example") -> Fetch:
    return Fetch(f"http://{host}/gossip/state", loopback_allowed=False, most=100)


async def answers(fetcher: Fetcher) -> tuple[str, bytes | None, str]:
    """Run one fetch, and return the URL, body and detail of its single `Fetched` event."""
    answered: list[Fetched] = []
    await FetchRunner(fetcher, answered.append).run(fetch())
    [answer] = answered
    return answer.url, answer.body, answer.detail


async def test_successful_fetch_reports_body() -> None:
    async def fetcher(fetch: Fetch) -> bytes:
        return b"{}"

    assert await answers(fetcher) == (fetch().url, b"{}", "")


async def test_failed_fetch_reports_cause() -> None:
    async def fetcher(fetch: Fetch) -> bytes:
        raise FetchRefused("status 404")

    assert await answers(fetcher) == (fetch().url, None, "status 404")


async def test_fetcher_exception_is_logged_and_reported_as_failed_fetch() -> None:
    async def fetcher(fetch: Fetch) -> bytes:
        raise ValueError("a bug")

    with capture_logs() as logs:
        assert await answers(fetcher) == (
            fetch().url,
            None,
            "the download failed because of a bug in gossipnode",
        )
    assert [line["event"] for line in logs] == ["fetcher_failed"]


class Gate:
    """A fetcher that answers a fetch when a test sets its result."""

    def __init__(self) -> None:
        self.under_way: dict[str, asyncio.Future[bytes]] = {}

    async def __call__(self, fetch: Fetch) -> bytes:
        self.under_way[fetch.url] = asyncio.Future()
        return await self.under_way[fetch.url]


async def test_fetches_beyond_concurrency_limit_wait_and_start_in_order() -> None:
    gate, answered, under_way = Gate(), list[Fetched](), Tasks()
    fetches = FetchRunner(gate, answered.append)
    urls = [fetch(f"peer-{number}").url for number in range(MAX_FETCHES + 2)]
    for number in range(MAX_FETCHES + 2):
        under_way.start(fetches.run(fetch(f"peer-{number}")))
    await until(lambda: len(gate.under_way) == MAX_FETCHES)
    assert list(gate.under_way) == urls[:MAX_FETCHES]
    gate.under_way[urls[1]].set_result(b"{}")
    await until(lambda: len(gate.under_way) > MAX_FETCHES)
    assert list(gate.under_way) == urls[: MAX_FETCHES + 1]
    await under_way.stop()
    assert [answer.url for answer in answered] == [urls[1]], "the others were cancelled"
