"""Which tags are services, and which members count."""

import httpx
import pytest

from tests.support.fake_port import FakePort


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
