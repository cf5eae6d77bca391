"""Which tags are services, and which members count."""

import httpx
import pytest
from msgspec.structs import replace

from tests.support.fake_port import NOW, FakePort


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
async def test_a_tag_is_an_instance_if_it_has_an_address(
    client: httpx.AsyncClient, port: FakePort, value: str, expected: list[tuple[str, int]]
) -> None:
    port.know("0xa", tags={"shop": value})
    found = (await client.get("/v1/catalog/service/shop")).json()
    assert [(each["ServiceAddress"], each["ServicePort"]) for each in found] == expected


async def test_active_is_passing_suspected_is_critical_and_others_are_gone(
    client: httpx.AsyncClient, port: FakePort
) -> None:
    for status in ("active", "suspected", "inactive", "lost"):
        tags = {"shop": f"{status}:80", "shop.tags": f"{status}, v:1,", "other.tags": "a:1"}
        port.know(f"0x{status}", status, name="shared", tags=tags)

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


@pytest.mark.parametrize("status", ["suspected", "lost"])
async def test_a_node_in_the_minority_keeps_the_last_instances_of_a_service(
    client: httpx.AsyncClient, port: FakePort, status: str
) -> None:
    def know(name: str, status: str, silent_since: int | None, *offered: str) -> None:
        port.know(f"0x{name}", status, tags=dict.fromkeys(offered, f"{name}:80"))
        port.views[-1] = replace(port.views[-1], silent_since=silent_since)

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
    port.stale = "minority"
    assert await passing() == {"shop": ["near"], "blog": ["far1", "far2"]}
