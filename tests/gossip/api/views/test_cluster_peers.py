"""`GET /gossip/peers` and `GET /p2p/peers`."""

import asyncio

import httpx2
import msgspec
import pytest

from gossip import __version__
from gossip.core.legacy.state_sync import OWN_RECORD
from tests.support.fakes.fake_node import NOW, FakeNode

SEEN = "2026-11-22T06:03:21.824Z"


@pytest.fixture
def cluster(fake: FakeNode) -> None:
    statuses = {"0xd": "lost", "0xc": "inactive", "0xb": "suspected", "0xa": "active"}
    for node_id, status in statuses.items():
        fake.know(node_id, status)


@pytest.mark.usefixtures("cluster")
async def test_request_that_identifies_legacy_nodes_gets_empty_peer_list_from_gossipnode(
    client: httpx2.AsyncClient,
) -> None:
    assert (await client.get(OWN_RECORD)).json()["peers"] == []


async def test_the_list_of_peers_begins_with_this_node(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.set_overview(heartbeats_sent=3)
    fake.know("0xa", gossip_endpoint=None)
    me, other = (await client.get("/gossip/peers/")).json()["peers"]
    assert list(me) == [
        "nodeId",
        "publicKey",
        "apiEndpoint",
        "gossipEndpoint",
        "status",
        "lastSeen",
        "region",
        "capabilities",
        "version",
        "heartbeatCount",
        "tags",
        "software",
    ]
    assert (me["nodeId"], me["status"], me["heartbeatCount"]) == ("0xme", "active", 3)
    assert me["lastSeen"] == SEEN
    assert other == {
        "nodeId": "0xa",
        "publicKey": "0xpub",
        "apiEndpoint": "http://localhost:3001",
        "gossipEndpoint": None,
        "status": "active",
        "lastSeen": SEEN,
        "region": "local",
        "capabilities": ["gx2"],
        "version": "1.0.0",
        "heartbeatCount": 7,
        "tags": {},
        "software": __version__,
    }


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize(
    ("query", "ids"),
    [
        ("", ["0xme", "0xa"]),
        ("?status=active", ["0xme", "0xa"]),
        ("?status=all", ["0xme", "0xa", "0xb", "0xc", "0xd"]),
        ("?status=suspected", ["0xb"]),
        ("?status=inactive", ["0xc"]),
        ("?status=lost", ["0xd"]),
    ],
)
async def test_members_can_be_listed_by_status(
    client: httpx2.AsyncClient, query: str, ids: list[str]
) -> None:
    answer = (await client.get(f"/gossip/peers{query}")).json()
    assert [peer["nodeId"] for peer in answer["peers"]] == ids


async def test_optional_member_fields_come_last_in_peer_list_json(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.know("0xa", "lost", name="node3", software="0.2.0", cluster_keys=("ab",))
    fake.views = [msgspec.structs.replace(fake.views[0], silent_since=NOW)]
    [peer] = (await client.get("/gossip/peers?status=lost")).json()["peers"]
    assert list(peer)[-4:] == ["name", "software", "silentSince", "clusterKeys"]
    assert (peer["name"], peer["software"], peer["silentSince"]) == ("node3", "0.2.0", SEEN)


async def test_an_unknown_status_is_refused(client: httpx2.AsyncClient) -> None:
    answer = await client.get("/gossip/peers?status=dead")
    assert answer.status_code == 400
    expected = "`status` must be one of active, suspected, inactive, lost, all, absent"
    assert answer.json()["message"] == expected


@pytest.mark.usefixtures("cluster")
async def test_p2p_list_of_peers_omits_this_node(client: httpx2.AsyncClient) -> None:
    answer = await client.get("/p2p/peers")
    assert answer.json() == {
        "success": True,
        "peers": [
            {
                "nodeId": "0xa",
                "publicKey": "0xpub",
                "apiEndpoint": "http://localhost:3001",
                "p2pEndpoint": "ws://localhost:3001/ws",
                "status": "active",
                "lastSeen": SEEN,
                "region": "local",
                "capabilities": ["gx2"],
                "version": "1.0.0",
            }
        ],
    }


@pytest.mark.parametrize("path", ["/gossip/peers", "/p2p/peers"])
async def test_other_requests_are_answered_while_thousands_of_members_are_listed(
    client: httpx2.AsyncClient, fake: FakeNode, path: str
) -> None:
    ids = [f"0x{number:04}" for number in range(5_001)]
    for node_id in ids:
        fake.know(node_id)
    listing = asyncio.create_task(client.get(path))
    answered = 0
    while not listing.done():
        answered += (await asyncio.create_task(client.get("/healthz"))).is_success
    assert answered >= 5
    assert [peer["nodeId"] for peer in listing.result().json()["peers"]][-len(ids) :] == ids


@pytest.mark.usefixtures("cluster")
async def test_deleting_unknown_member_gets_404_and_connected_member_gets_409(
    client: httpx2.AsyncClient,
) -> None:
    answers = [await client.delete(f"/gossip/peers/{name}") for name in ("0xd", "0xd", "0xa")]
    assert [answer.status_code for answer in answers] == [200, 404, 409]
    assert (await client.get("/gossip/peers?status=lost")).json()["peers"] == []


@pytest.mark.usefixtures("cluster")
async def test_deleting_member_with_if_match_returns_400_and_keeps_member(
    client: httpx2.AsyncClient,
) -> None:
    response = await client.delete("/gossip/peers/0xd", headers={"If-Match": '"1-00000000"'})
    assert response.status_code == 400
    lost = (await client.get("/gossip/peers?status=lost")).json()["peers"]
    assert [member["nodeId"] for member in lost] == ["0xd"]
