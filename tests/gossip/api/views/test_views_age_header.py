"""Tests that an old status report from the node adds `Age`, and a missing one causes a 503."""

import httpx2
import pytest

from gossip.api.handler import ApiHandler
from gossip.core.errors import Unavailable
from gossip.core.replica.entries import Entry
from gossip.runtime.interfaces import STEP
from tests.support.clients.error_bodies import error_body
from tests.support.fakes.asgi import ask, scope
from tests.support.fakes.fake_node import FakeNode

pytestmark = pytest.mark.slow

OF_THE_NODE = [
    "/gossip/peers",
    "/gossip/stats",
    "/gossip/health",
    "/gossip/state",
    "/gossip/data",
    "/gossip/data/k",
    "/p2p/peers",
    "/p2p/stats",
    "/metrics",
]
OF_THE_PROCESS = ["/healthz", "/readyz", "/api/schema", "/api/docs"]


@pytest.mark.parametrize("path", [*OF_THE_NODE, *OF_THE_PROCESS])
async def test_no_age_header_if_node_status_report_is_fresh(
    client: httpx2.AsyncClient, fake: FakeNode, path: str
) -> None:
    fake.stale_for = 2.0
    assert "Age" not in (await client.get(path)).headers


@pytest.mark.parametrize("path", OF_THE_NODE)
async def test_age_header_reports_staleness_of_response_in_whole_seconds(
    client: httpx2.AsyncClient, fake: FakeNode, path: str
) -> None:
    fake.stale_for = 7.9
    fake.hold(Entry("k", 5, b"1"))
    assert (await client.get(path)).headers["Age"] == "7"
    assert (await client.head(path)).headers["Age"] == "7"


async def test_age_header_is_also_sent_with_404_and_304(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.stale_for = 7.9
    missing = await client.get("/gossip/data/k")
    assert (missing.status_code, missing.headers["Age"]) == (404, "7")
    fake.hold(Entry("k", 5, b"1"))
    same = await client.get("/gossip/data/k", headers={"If-None-Match": "*"})
    assert (same.status_code, same.headers["Age"]) == (304, "7")


@pytest.mark.parametrize("path", OF_THE_PROCESS)
async def test_probes_and_api_docs_have_no_age_header(
    client: httpx2.AsyncClient, fake: FakeNode, path: str
) -> None:
    fake.stale_for = 7.9
    assert "Age" not in (await client.get(path)).headers


async def test_writes_and_error_responses_have_no_age_header(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.stale_for = 7.9
    written = await client.put("/gossip/data/k", json=1)
    assert written.status_code == 201
    assert "Age" not in written.headers
    refused = await client.get("/gossip/data?limit=0")
    assert refused.status_code == 400
    assert "Age" not in refused.headers


@pytest.mark.parametrize("path", [*OF_THE_NODE, "/gossip/events"])
async def test_reads_get_503_while_the_node_is_unavailable(
    client: httpx2.AsyncClient, fake: FakeNode, path: str
) -> None:
    fake.hold(Entry("k", 5, b"1"))
    fake.unavailable = Unavailable("the view does not answer")
    answer = await client.get(path)
    assert answer.status_code == 503
    assert answer.headers["Retry-After"] == "1"
    assert answer.json() == error_body("The view does not answer", "unavailable")
    assert fake.watch_counts.watching == 0


@pytest.mark.parametrize("path", OF_THE_PROCESS)
async def test_probes_and_api_docs_work_while_node_is_unavailable(
    client: httpx2.AsyncClient, fake: FakeNode, path: str
) -> None:
    fake.unavailable = Unavailable("the view does not answer")
    assert (await client.get(path)).status_code == 200


async def test_listing_is_aborted_if_node_becomes_unavailable(fake: FakeNode) -> None:
    fake.hold(*(Entry(f"k{number}", 5, b"1") for number in range(2 * STEP)))
    parts = 0

    def fail() -> None:
        nonlocal parts
        parts += 1
        fake.unavailable = Unavailable("the view does not answer")

    with pytest.raises(Unavailable):
        await ask(ApiHandler(), scope("GET", b"/gossip/data"), meanwhile=fail)
    assert parts == 1
