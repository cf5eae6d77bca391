"""`GET /gossip/stats` and `GET /p2p/stats`."""

from collections import Counter

import httpx2
from django.conf import settings

from gossip.core.stats import Stats
from tests.support.fakes.fake_node import NOW, FakeNode


async def test_stats_begin_with_the_seven_fields_that_legacy_nodes_also_return(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    for number, status in enumerate(["active", "active", "suspected", "inactive"]):
        fake.know(f"0x{number}", status)
    counted = Stats(messages_sent=5, messages_received=6, gossip_rounds=7, last_gossip_time=NOW)
    fake.set_overview(stats=counted)
    stats = (await client.get("/gossip/stats")).json()["stats"]
    assert list(stats.items())[:7] == [
        ("totalPeers", 4),
        ("activePeers", 2),
        ("suspectedPeers", 1),
        ("messagesSent", 5),
        ("messagesReceived", 6),
        ("gossipRounds", 7),
        ("lastGossipTime", "2026-11-22T06:03:21.824Z"),
    ]


async def test_the_stats_have_no_gossip_time_before_the_first_round(
    client: httpx2.AsyncClient,
) -> None:
    assert (await client.get("/gossip/stats/")).json()["stats"]["lastGossipTime"] is None


async def test_the_stats_count_refusals_by_reason(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.set_overview(stats=Stats(refused=Counter({"version": 2, "json": 1})), links=3)
    stats = (await client.get("/gossip/stats")).json()["stats"]
    assert stats["refused"] == {"json": 1, "version": 2}
    assert stats["links"] == 3


async def test_p2p_stats_have_four_fields(client: httpx2.AsyncClient, fake: FakeNode) -> None:
    fake.know("0xa")
    fake.set_overview(links=2)
    answer = await client.get("/p2p/stats/")
    number = settings.GOSSIP.port
    assert answer.json() == {
        "success": True,
        "stats": {"activePeers": 1, "activeConnections": 2, "port": number, "apiPort": number},
    }
