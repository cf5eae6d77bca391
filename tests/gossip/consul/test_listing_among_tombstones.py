"""Listings through Consul's API, the HTTP API and `gossip.services` don't read tombstones."""

import pytest

from gossip import services
from gossip.core.replica.entries import Entry
from gossip.runtime.interfaces import STEP
from tests.support.fakes.counting_node import CountingNode


@pytest.fixture
def read(fake, monkeypatch):
    fake.hold(*(Entry(f"jobs/{number}", 1, None) for number in range(5 * STEP)))
    fake.hold(Entry("jobs/z", 1, b"1"))
    return CountingNode(fake, monkeypatch)


@pytest.mark.parametrize(
    "url",
    [
        "/gossip/data?prefix=jobs/",
        "/gossip/data?prefix=jobs/&limit=10",
        "/v1/kv/jobs/?recurse",
        "/v1/kv/jobs/?keys",
        "/v1/kv/jobs/?keys&separator=/",
    ],
)
async def test_http_listing_reads_only_live_keys(client, read, url):
    assert "jobs/z" in (await client.get(url)).text
    assert read.count == 1


async def test_services_listing_reads_only_live_keys(read):
    assert [entry.key async for entry in services.aentries(prefix="jobs/")] == ["jobs/z"]
    assert read.count == 1
