"""Tests of the deprecated `/gossip/aside` endpoints. Nodes no longer defer updates."""

import re

import httpx

from gossip.api.schema import document


async def test_the_list_of_deferred_updates_is_empty_and_deprecated(
    client: httpx.AsyncClient,
) -> None:
    answer = await client.get("/gossip/aside")
    assert answer.json() == {"success": True, "aside": []}
    assert answer.headers["Deprecation"].startswith("@")
    assert document()["paths"]["/gossip/aside"]["get"]["deprecated"] is True


async def test_deprecated_endpoint_for_deleting_deferred_update_returns_404_and_keeps_key(
    client: httpx.AsyncClient,
) -> None:
    await client.put("/gossip/data/k", json=1)
    answer = await client.delete("/gossip/aside/k")
    assert answer.status_code == 404
    assert answer.headers["Deprecation"].startswith("@")
    assert document()["paths"]["/gossip/aside/{key}"]["delete"]["deprecated"] is True
    assert (await client.get("/gossip/data/k")).json()["data"] == 1


async def test_the_counter_of_deferred_updates_stays_at_zero(client: httpx.AsyncClient) -> None:
    assert (await client.get("/gossip/stats")).json()["stats"]["setAside"] == 0
    metrics = (await client.get("/metrics")).text
    assert "# HELP gossip_set_aside Deprecated" in metrics
    assert "\ngossip_set_aside 0.0\n" in metrics


async def test_aside_endpoints_reject_other_methods_with_405(client: httpx.AsyncClient) -> None:
    assert (await client.post("/gossip/aside", json={})).status_code == 405
    assert (await client.get("/gossip/aside/k")).status_code == 405


async def test_api_docs_page_omits_deprecated_endpoints(client: httpx.AsyncClient) -> None:
    [url] = re.findall('data-schema="([^"]*)"', (await client.get("/api/docs")).text)
    response = await client.get(url)
    for word in ("aside", "setAside", "Aside", "Deferred", "p2p", "OldPeer", '"old"'):
        assert word not in response.text
    shown, whole = response.json(), (await client.get("/api/schema")).json()
    assert whole["paths"].keys() - shown["paths"].keys() == {
        *("/gossip/aside", "/gossip/aside/{key}", "/p2p/peers", "/p2p/stats")
    }
    used = re.findall(r"#/components/schemas/(\w+)", response.text)
    assert {"ChangeEvents", *used} <= shown["components"]["schemas"].keys()
