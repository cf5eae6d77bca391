"""`GET /gossip/health`, `/healthz` and `/readyz`."""

import httpx2
import pytest

from gossip.core.stats import Stats
from gossip.runtime import registry
from tests.support.clients.error_bodies import error_body
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.fake_node import NOW, FakeHandle, FakeNode


async def test_health_response_includes_status_peer_counts_and_gossip_statistics(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.know("0xa")
    fake.set_overview(stats=Stats(gossip_rounds=3, messages_sent=4, last_gossip_time=NOW))
    answer = (await client.get("/gossip/health")).json()
    assert answer["success"] is True
    assert answer["health"] == {
        "status": "healthy",
        "timestamp": "2026-11-22T06:03:21.824Z",
        "peers": {"total": 1, "active": 1, "suspected": 0},
        "gossip": {
            "rounds": 3,
            "messagesSent": 4,
            "messagesReceived": 0,
            "lastGossipTime": "2026-11-22T06:03:21.824Z",
        },
        "connectivity": {"hasActivePeers": True, "isGossiping": True},
        "reasons": [],
    }


@pytest.mark.parametrize(
    ("members", "reasons", "status"),
    [
        ([], (), "isolated"),
        (["inactive"], (), "isolated"),
        ([], ("clock",), "isolated"),
        (["active"], (), "healthy"),
        (["active", "inactive", "inactive"], (), "healthy"),
        (["active"], ("clock",), "degraded"),
        ([], ("worker: none answers",), "degraded"),
    ],
)
async def test_health_status_depends_on_member_statuses_and_reported_problems(
    client: httpx2.AsyncClient,
    fake: FakeNode,
    members: list[str],
    reasons: tuple[str, ...],
    status: str,
) -> None:
    for number, member in enumerate(members):
        fake.know(f"0x{number}", member)
    fake.set_overview(reasons=reasons)
    answer = await client.get("/gossip/health")
    assert answer.status_code == 200
    assert answer.json()["health"]["status"] == status
    assert answer.json()["health"]["reasons"] == list(reasons)


@pytest.mark.parametrize(
    ("members", "status", "who"),
    [
        (["active", "active", "suspected"], "degraded", "1 member is"),
        (["active", "suspected", "suspected"], "degraded", "2 members are"),
        (["suspected", "inactive"], "isolated", "1 member is"),
    ],
)
async def test_health_reports_suspected_members(
    client: httpx2.AsyncClient, fake: FakeNode, members: list[str], status: str, who: str
) -> None:
    for number, member in enumerate(members):
        fake.know(f"0x{number}", member)
    health = (await client.get("/gossip/health")).json()["health"]
    assert health["status"] == status
    assert health["reasons"] == [f"suspected: {who} not responding"]
    assert (await client.get("/readyz")).status_code == 200


async def test_peer_totals_omit_lost_members(client: httpx2.AsyncClient, fake: FakeNode) -> None:
    fake.know("0xa")
    for number in range(3):
        fake.know(f"0x{number}", "lost")
    health = (await client.get("/gossip/health")).json()["health"]
    assert health["peers"] == {"total": 1, "active": 1, "suspected": 0}
    assert (await client.get("/gossip/stats")).json()["stats"]["totalPeers"] == 1


async def test_health_has_no_gossip_time_before_the_first_round(client: httpx2.AsyncClient) -> None:
    health = (await client.get("/gossip/health/")).json()["health"]
    assert health["gossip"]["lastGossipTime"] is None
    assert health["connectivity"] == {"hasActivePeers": False, "isGossiping": False}


@pytest.mark.parametrize("field", ["hasActivePeers", "isGossiping"])
@pytest.mark.parametrize(("reason", "expected"), [("worker: none answers", False), ("clock", True)])
async def test_connectivity_is_false_while_worker_does_not_respond(
    client: httpx2.AsyncClient, fake: FakeNode, field: str, reason: str, expected: bool
) -> None:
    fake.know("0xa")
    fake.set_overview(stats=Stats(last_gossip_time=NOW), reasons=(reason,))
    health = (await client.get("/gossip/health")).json()["health"]
    assert health["connectivity"][field] is expected


@pytest.mark.parametrize("path", ["/healthz", "/health"])
async def test_liveness_probe_succeeds_without_running_node(
    configure: Configure, path: str
) -> None:
    answer = await configure(read_access="token").get(path, headers={"Host": "any.example"})
    assert (answer.status_code, answer.text) == (200, '{"success":true,"alive":true,"status":"ok"}')


async def test_a_running_node_is_ready(client: httpx2.AsyncClient) -> None:
    answer = await client.get("/readyz/")
    assert (answer.status_code, answer.text) == (200, '{"success":true,"ready":true}')


async def test_a_node_that_is_not_ready_gives_its_reasons(
    client: httpx2.AsyncClient, node: FakeHandle
) -> None:
    node.interface.ready = False
    node.reasons = ("journal", "stopping")
    answer = await client.get("/readyz")
    assert answer.status_code == 503
    assert answer.headers["Retry-After"] == "1"
    assert answer.json() == error_body(
        "Not ready: journal; stopping", "not-ready", reasons=["journal", "stopping"]
    )


@pytest.mark.parametrize(("method", "fine"), [("GET", 200), ("HEAD", 200), ("OPTIONS", 204)])
async def test_readiness_probe_reports_status_for_get_head_and_options(
    client: httpx2.AsyncClient, node: FakeHandle, method: str, fine: int
) -> None:
    assert (await client.request(method, "/readyz")).status_code == fine
    node.interface.ready = False
    assert (await client.request(method, "/readyz")).status_code == 503


async def test_a_draining_node_is_not_ready_but_reports_its_health(
    client: httpx2.AsyncClient, node: FakeHandle, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(registry, "_draining", False)
    await registry.drain(0)
    answer = await client.get("/readyz")
    assert (answer.status_code, answer.json()["reasons"]) == (503, ["stopping"])
    assert (await client.get("/gossip/health")).status_code == 200


async def test_a_process_without_a_node_is_not_ready(configure: Configure) -> None:
    answer = await configure().get("/readyz")
    assert answer.status_code == 503
    assert answer.json()["reasons"] == ["no node runs in this process"]


# Strangers

TOKENS = {"api_tokens": frozenset({"secret"})}
DETAILED = "lost: web-2 (10.0.0.2:3001) stopped responding"


@pytest.mark.parametrize(
    ("node_settings", "headers", "shown"),
    [
        ({}, {}, DETAILED),
        ({}, {"Via": "proxy"}, "lost"),
        ({}, {"Host": "192.0.2.1"}, "lost"),
        ({"address": "192.0.2.7"}, {}, "lost"),
        ({"host": "0.0.0.0"}, {}, "lost"),
        ({"address": "192.0.2.7", "read_access": "open"}, {}, DETAILED),
        (TOKENS, {}, "lost"),
        (TOKENS, {"Authorization": "Bearer wrong"}, "lost"),
        (TOKENS, {"Authorization": "Bearer secret"}, DETAILED),
    ],
)
async def test_probes_show_details_only_to_clients_that_may_read(
    configure: Configure, node: FakeHandle, node_settings: dict, headers: dict, shown: str
) -> None:
    node.interface.set_overview(reasons=(DETAILED,))
    node.interface.ready, node.reasons = False, (DETAILED,)
    client = configure(**node_settings)
    client.headers.update(headers)
    assert (await client.get("/gossip/health")).json()["health"]["reasons"] == [shown]
    assert (await client.get("/readyz")).json()["reasons"] == [shown]
    assert (await client.options("/gossip/health")).status_code == 204


@pytest.mark.parametrize(
    ("closing", "status"),
    [
        ({"read_access": "token", **TOKENS}, 401),
        ({"http_access": "local", "read_access": "open"}, 403),
    ],
)
async def test_explicit_access_setting_closes_health_report(
    configure: Configure, node: FakeHandle, closing: dict, status: int
) -> None:
    node.interface.ready, node.reasons = False, (DETAILED,)
    client = configure(address="192.0.2.7", **closing)
    assert (await client.get("/gossip/health")).status_code == status
    assert (await client.get("/readyz")).json()["reasons"] == ["lost"]


async def test_stranger_is_not_told_why_health_is_unknown(configure: Configure) -> None:
    local = await configure().get("/gossip/health")
    remote = await configure(address="192.0.2.7").get("/gossip/health")
    assert local.status_code == remote.status_code == 503
    assert remote.json()["message"] == "The node is unavailable" != local.json()["message"]
