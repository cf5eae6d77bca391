"""Tests of how member tags and statuses map to Consul services and health checks."""

import asyncio

import httpx2
import pytest
from msgspec.structs import replace

from gossip.core.stats import MemberFilter, MemberView
from gossip.testing.engine import diff_members
from tests.support.fakes.fake_node import NOW, FakeNode
from tests.support.waiting import PROMPTLY, until

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("http://shop1:8080/path", [("shop1", 8080)]),
        ("https://user@shop1", [("shop1", 443)]),
        ("postgres://db/shop", [("db", 0)]),
        ("shop_1.example:80", [("shop_1.example", 80)]),
        ("[::1]:80", [("::1", 80)]),
        *((value, []) for value in ("", "signer", "a:b", "nginx:1.25", "a:65536", "a:80/b")),
        *((value, []) for value in ("file:///etc", "http://[", "[a]:1", "see http://a", "a:٥")),
    ],
)
async def test_tag_becomes_service_instance_only_if_value_is_address(
    client: httpx2.AsyncClient, fake: FakeNode, value: str, expected: list[tuple[str, int]]
) -> None:
    fake.know("0xa", tags={"shop": value})
    found = (await client.get("/v1/catalog/service/shop")).json()
    assert [(each["ServiceAddress"], each["ServicePort"]) for each in found] == expected


async def test_active_member_is_passing_suspected_is_critical_and_others_are_omitted(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    for status in ("active", "suspected", "inactive", "lost"):
        tags = {"shop": f"{status}:80", "shop.tags": f"{status}, v:1,", "other.tags": "a:1"}
        fake.know(f"0x{status}", status, name="shared", tags=tags)

    async def found(query: str) -> dict[str, str]:
        entries = (await client.get(f"/v1/health/service/shop?{query}")).json()
        assert len({each["Service"]["ID"] for each in entries}) == len(entries)
        return {each["Service"]["Address"]: each["Checks"][0]["Status"] for each in entries}

    both = {"active": "passing", "suspected": "critical"}
    assert await found("") == await found("passing=false") == await found("tag=v:1") == both
    assert await found("passing") == await found("tag=v:1&tag=active") == {"active": "passing"}
    services = (await client.get("/v1/catalog/services")).json()
    assert services == {"shop": ["active", "suspected", "v:1"]}
    [check] = (await client.get("/v1/health/state/critical")).json()
    assert check["ServiceTags"] == ["suspected", "v:1"]


@pytest.mark.parametrize(
    ("text", "tags"),
    [
        ('["on", "middlewares=zip,auth"]', ["on", "middlewares=zip,auth"]),
        ('\n [\n " a ",\n "ü"\n]\n', [" a ", "ü"]),
        ("[]", []),
        ("on, zones=a,b", ["on", "zones=a", "b"]),
        ("on,t.middlewares=auth,t.rule=x", ["on", "t.middlewares=auth", "t.rule=x"]),
        *((text, None) for text in ("on,t.middlewares=zip,auth", "t.Middlewares = zip, auth,a=b")),
        *((text, None) for text in ("t.middlewares=zip,,auth", "[blue],t.middlewares=zip,auth")),
        ("t.middlewares=auth, ", ["t.middlewares=auth"]),
        ("[blue],v1", ["[blue]", "v1"]),
        *((text, None) for text in ('["a","b=c,d"', '["a","b",]', "[a,b=c,d]", "[a[0]=b,c]")),
        *((text, None) for text in ("['middlewares=auth']", "[middlewares=auth]", "['on']")),
        *((text, None) for text in ('["a",1]', '["a","b"],c', '["a","\\ud800"]', "[" * 900)),
    ],
    ids=lambda each: str(each)[:30],
)
@pytest.mark.parametrize("stale", [None, "minority"])
async def test_service_tags_are_parsed_and_malformed_list_makes_instance_critical(
    client: httpx2.AsyncClient, fake: FakeNode, text: str, tags: list[str] | None, stale: str | None
) -> None:
    fake.stale = stale
    fake.know("0xa", "lost" if stale else "active", tags={"shop": "a:80", "shop.tags": text})
    passing = (await client.get("/v1/health/service/shop?passing")).json()
    assert [each["Service"]["Tags"] for each in passing] == ([] if tags is None else [tags])
    if tags is None and not stale:
        [check] = (await client.get("/v1/health/state/critical")).json()
        assert "shop.tags is not a JSON list" in check["Output"]


@pytest.mark.parametrize("where", ["catalog", "health"])
async def test_a_query_by_tag_ignores_case(
    client: httpx2.AsyncClient, fake: FakeNode, where: str
) -> None:
    fake.know("0xa", tags={"shop": "a:80", "shop.tags": "Blue,ü"})
    assert '["Blue","ü"]' in (await client.get(f"/v1/{where}/service/shop?tag=bLUE&tag=Ü")).text
    assert (await client.get(f"/v1/{where}/service/shop?tag=blu")).json() == []


@pytest.mark.parametrize("status", ["suspected", "lost"])
async def test_node_in_minority_partition_lists_unreachable_instances_as_last_resort(
    client: httpx2.AsyncClient, fake: FakeNode, status: str
) -> None:
    def know(name: str, status: str, silent_since: int | None, *offered: str) -> None:
        fake.know(f"0x{name}", status, tags=dict.fromkeys(offered, f"{name}:80"))
        fake.views[-1] = replace(fake.views[-1], silent_since=silent_since)

    async def passing() -> dict[str, list[str]]:
        found = {}
        for name in (await client.get("/v1/catalog/services")).json():
            if entries := (await client.get(f"/v1/health/service/{name}?passing")).json():
                found[name] = [each["Service"]["Address"] for each in entries]
        return found

    know("near", "active", None, "shop")
    know("far1", status, NOW - 5_000, "shop", "blog")
    know("far2", status, NOW, "blog")
    know("dead", "lost", NOW - 3_600_000, "blog", "wiki")
    know("left", "inactive", None, "blog", "news")
    assert await passing() == {"shop": ["near"]}
    fake.stale = "minority"
    assert await passing() == {"shop": ["near"], "blog": ["far1", "far2"]}


class Cluster:
    """Changes the fake node's members, with events, and records which services are queried."""

    def __init__(self, client: httpx2.AsyncClient, fake: FakeNode) -> None:
        self._client, self._fake = client, fake
        self.read: list[str] = []
        find = fake.find_members

        async def noting(wanted: MemberFilter) -> list[MemberView]:
            self.read += (name for name, _ in wanted.tags)
            return await find(wanted)

        fake.find_members = noting

    def put(self, node_id: str, status: str = "active", **tags: str) -> None:
        fake = self._fake
        before = {view.node_id: view for view in fake.views}
        fake.views = [view for view in fake.views if view.node_id != node_id]
        fake.know(node_id, status, tags=tags)
        for notice in diff_members(before, {view.node_id: view for view in fake.views}):
            fake.feed.member(notice)

    async def wait_for(self, name: str) -> asyncio.Task[httpx2.Response]:
        """Start a blocking query for a service, and return its task after the first read."""
        where = f"/v1/health/service/{name}?passing"
        index = (await self._client.get(where)).headers["X-Consul-Index"]
        self.read.clear()
        task = asyncio.create_task(self._client.get(f"{where}&index={index}&wait=60s"))
        await until(lambda: name in self.read)
        self.read.clear()
        return task


async def hosts(query: asyncio.Task[httpx2.Response]) -> list[str]:
    response = await asyncio.wait_for(query, PROMPTLY)
    return [each["Service"]["Address"] for each in response.json()]


@pytest.mark.parametrize(
    ("node_id", "status", "tags", "expected"),
    [
        ("a", "active", {"shop": "moved:80"}, ["moved"]),
        ("a", "active", {}, []),
        ("a", "suspected", {"shop": "a:80"}, []),
        ("a", "inactive", {}, []),
        ("new", "active", {"shop": "new:80"}, ["a", "new"]),
    ],
)
async def test_member_change_reruns_only_queries_for_services_of_that_member(
    client: httpx2.AsyncClient,
    fake: FakeNode,
    node_id: str,
    status: str,
    tags: dict[str, str],
    expected: list[str],
) -> None:
    cluster = Cluster(client, fake)
    cluster.put("a", shop="a:80")
    cluster.put("b", blog="b:80")
    blog, shop = await cluster.wait_for("blog"), await cluster.wait_for("shop")
    cluster.put(node_id, status, **tags)
    assert await hosts(shop) == expected
    assert cluster.read == ["shop"]
    cluster.put("b")
    assert await hosts(blog) == []


async def test_service_query_wakes_when_node_loses_contact_with_majority_of_cluster(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    cluster = Cluster(client, fake)
    cluster.put("broken", shop="broken:80", **{"shop.tags": "["})
    cluster.put("a", "suspected", shop="a:80")
    cluster.put("b")
    shop = await cluster.wait_for("shop")
    fake.stale = "minority"
    cluster.put("b", "suspected")
    assert await hosts(shop) == ["a"]


async def test_service_queries_ignore_case_but_peer_queries_do_not(client, fake):
    fake.know("0xa", tags={"OrderService": "a:80", "orderservice.tags": "v1"})
    fake.know("0xb", tags={"orderservice": "b:80", "OrderService.tags": "v2"})
    found = (await client.get("/v1/catalog/service/ORDERSERVICE")).json()
    assert [(each["ServiceName"], each["ServiceTags"]) for each in found] == [
        ("OrderService", ["v1"]),
        ("orderservice", ["v2"]),
    ]
    peers = (await client.get("/gossip/peers?tag=orderservice")).text
    assert ("a:80" in peers, "b:80" in peers) == (False, True)


async def test_blocking_service_query_ignores_case(client, fake):
    cluster = Cluster(client, fake)
    appears = await cluster.wait_for("shop")
    cluster.put("a", Shop="a:80")
    assert await hosts(appears) == ["a"]
    disappears = await cluster.wait_for("shop")
    cluster.put("a")
    assert await hosts(disappears) == []
