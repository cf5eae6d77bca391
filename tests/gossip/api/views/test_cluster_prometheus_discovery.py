"""Tests of Prometheus service discovery, `GET /gossip/peers?format=prometheus`."""

from typing import Any

import httpx2
import pytest

from tests.support.fakes.fake_node import FakeNode


async def groups(client: httpx2.AsyncClient, query: str = "") -> dict[str, Any]:
    answer = await client.get(f"/gossip/peers?format=prometheus&{query}")
    assert (answer.status_code, answer.headers["Content-Type"]) == (200, "application/json")
    return {group["labels"]["__meta_gossip_node_id"]: group for group in answer.json()}


@pytest.mark.parametrize(
    ("endpoint", "scraped"),
    [
        ("http://a.example:3001", "http a.example:3001 /metrics"),
        ("http://a.example/", "http a.example:80 /metrics"),
        ("https://a.example/nodes/no%201", "https a.example:443 /nodes/no 1/metrics"),
        ("http://[2001:db8::1]:3001", "http [2001:db8::1]:3001 /metrics"),
    ],
)
async def test_prometheus_target_uses_scheme_and_path_of_member_url(
    client: httpx2.AsyncClient, fake: FakeNode, endpoint: str, scraped: str
) -> None:
    fake.know("0xa", api_endpoint=endpoint)
    group = (await groups(client))["0xa"]
    [target], labels = group["targets"], group["labels"]
    assert f"{labels['__scheme__']} {target} {labels['__metrics_path__']}" == scraped


async def test_instance_label_includes_host_port_and_path(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    for number, path in enumerate(["/", "/node1", "/node2/"]):
        fake.know(f"0x{number}", api_endpoint=f"https://a.example{path}")
    found = await groups(client)
    instances = [found[f"0x{number}"]["labels"]["instance"] for number in range(3)]
    assert instances == ["a.example:443", "a.example:443/node1", "a.example:443/node2"]


async def test_targets_include_unresponsive_members_but_not_members_without_metrics(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    for status in ("active", "suspected", "lost", "inactive"):
        fake.know(status, status)
    fake.know("legacy", capabilities=())
    fake.know("unreachable", api_endpoint=None)
    assert (await groups(client)).keys() == {"0xme", "active", "suspected", "lost"}
    assert (await groups(client, "status=active")).keys() == {"0xme", "active"}


async def test_tags_filter_targets_and_become_valid_prometheus_labels(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.know("0xa", "suspected", tags={"app.kind-1": "ü", "spare": ""})
    [group] = (await groups(client, "tag=spare")).values()
    assert {name: value for name, value in group["labels"].items() if "_tag" in name} == {
        "__meta_gossip_tag_app_kind_1": "ü",
        "__meta_gossip_tagpresent_app_kind_1": "true",
        "__meta_gossip_tag_spare": "",
        "__meta_gossip_tagpresent_spare": "true",
    }
    assert await groups(client, "tag=other") == {}
