"""`GET /gossip/history`."""

import httpx2
import pytest

from gossip.runtime.history import SAMPLE
from tests.support.fakes.fake_node import NOW, FakeNode


@pytest.fixture(autouse=True)
def night(fake: FakeNode) -> None:
    fake.past.add(NOW, "peer_suspected", "0xa", "node3", "it does not answer")
    fake.past.add(NOW + 1_000, SAMPLE, detail='{"writes":1.5}')
    fake.past.add(NOW + 2_000, "stopped")


async def asked(client: httpx2.AsyncClient, query: str) -> list[dict[str, object]]:
    answer = await client.get(f"/gossip/history{query}")
    assert answer.status_code == 200
    found: list[dict[str, object]] = answer.json()["history"]
    return found


async def test_the_history_lists_the_newest_event_first(client: httpx2.AsyncClient) -> None:
    assert await asked(client, "") == [
        {"number": 3, "at": "2026-11-22T06:03:23.824Z", "kind": "stopped"},
        {
            "number": 1,
            "at": "2026-11-22T06:03:21.824Z",
            "kind": "peer_suspected",
            "subject": "0xa",
            "name": "node3",
            "detail": "it does not answer",
        },
    ]


@pytest.mark.parametrize(
    ("query", "numbers"),
    [("?limit=1", [3]), ("?before=3", [1]), ("?kind=stopped", [3]), ("?kind=nothing", [])],
)
async def test_history_can_be_filtered_by_limit_before_and_kind(
    client: httpx2.AsyncClient, query: str, numbers: list[int]
) -> None:
    assert [each["number"] for each in await asked(client, query)] == numbers


async def test_history_response_has_at_most_1440_records(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    for _ in range(1_440):
        fake.past.add(NOW, "started")
    assert len(await asked(client, "")) == 100
    assert len(await asked(client, "?limit=2000")) == 1_440


async def test_metric_samples_are_listed_with_kind_sample(client: httpx2.AsyncClient) -> None:
    [sample] = await asked(client, "?kind=sample")
    assert sample["sample"] == {"writes": 1.5}


@pytest.mark.parametrize("query", ["?limit=0", "?before=x", "?limit=1.5"])
async def test_an_invalid_parameter_is_refused(client: httpx2.AsyncClient, query: str) -> None:
    assert (await client.get(f"/gossip/history{query}")).status_code == 400
