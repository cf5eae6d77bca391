"""`GET /gossip/state`."""

import httpx2
import msgspec

from gossip.api.handler import ApiHandler
from gossip.core.replica.entries import Entry
from gossip.runtime.interfaces import STEP
from tests.support.fakes.asgi import ask, scope
from tests.support.fakes.fake_node import ME, FakeNode


async def test_the_state_lists_entries_and_tombstones_with_their_versions(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.hold(Entry("b", 7, b'{"x":1}', timestamp=6), Entry("a", 9, None))
    answer = await client.get("/gossip/state")
    assert answer.text == (
        '{"success":true,"state":{"nodeId":"0xme","version":2,'
        '"lastUpdated":"2026-11-22T06:03:21.824Z","dataCount":2,"data":{'
        '"a":{"version":9,"timestamp":9},'
        '"b":{"value":{"x":1},"version":7,"timestamp":6}}}}'
    )


async def test_an_expired_key_is_listed_without_its_value(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.hold(Entry("past", 7, b"1", 1), Entry("future", 7, b"1", 2**53 - 1))
    data = (await client.get("/gossip/state")).json()["state"]["data"]
    assert data["past"] == {"version": 7, "timestamp": 7, "expiresAt": 1}
    assert data["future"] == {
        "value": 1,
        "version": 7,
        "timestamp": 7,
        "expiresAt": 2**53 - 1,
    }


async def test_existing_key_keeps_value_if_it_expires_during_response(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    expiry = 2**53 - 1
    fake.hold(Entry("deleted", 7, None), Entry("expiring", 7, b"1", expiry))
    # The view asks for the node's time after it has read the keys.
    fake.set_overview(me=msgspec.structs.replace(ME, last_seen=expiry))
    data = (await client.get("/gossip/state?existing=true")).json()["state"]["data"]
    assert data == {"expiring": {"value": 1, "version": 7, "timestamp": 7, "expiresAt": expiry}}


async def test_last_updated_of_empty_node_is_start_time(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.set_overview(started=1_000)
    answer = await client.get("/gossip/state/")
    assert answer.json()["state"] == {
        "nodeId": "0xme",
        "version": 0,
        "lastUpdated": "1970-01-01T00:00:01.000Z",
        "dataCount": 0,
        "data": {},
    }


async def test_state_response_spanning_several_chunks_is_complete(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.hold(*(Entry(f"k{number}", 1, b"1") for number in range(3 * STEP + 1)))
    state = (await client.get("/gossip/state")).json()["state"]
    assert state["dataCount"] == len(state["data"]) == 3 * STEP + 1


async def test_the_data_count_matches_the_listing_despite_concurrent_writes(fake: FakeNode) -> None:
    fake.hold(*(Entry(f"k{number:04}", 1, b"1" * 200) for number in range(2 * STEP)))
    written = iter(range(1_000_000))

    def write() -> None:
        fake.hold(Entry(f"k{next(written):04}+", 1, b"1"))

    answer = await ask(ApiHandler(), scope("GET", b"/gossip/state"), meanwhile=write)
    state = answer.json()["state"]
    assert state["dataCount"] == len(state["data"]) == 2 * STEP
    assert next(written) > 2
