"""Tests of the `warnings` field, which reports values that weren't stored exactly as sent."""

import json
from typing import Any

import httpx
import pytest

from gossip import services
from gossip.api.warnings import MAX_WARNINGS
from tests.support.fakes.fake_node import NOW, FakeNode

JSON = {"Content-Type": "application/json"}
WAYS = {
    "put": ("PUT", "/gossip/data/k", "VALUE"),
    "post": ("POST", "/gossip/data", '{"key":"k","value":VALUE}'),
    "writes": (
        "POST",
        "/gossip/batch",
        '{"writes":[{"key":"gone","delete":true},{"key":"k","value":VALUE}]}',
    ),
    "entries": (
        "POST",
        "/gossip/batch",
        (
            f'{{"entries":[{{"key":"gone","deleted":true,"version":{NOW}}},'
            f'{{"key":"k","value":VALUE,"version":{NOW}}}]}}'
        ),
    ),
}


async def write(client: httpx.AsyncClient, way: str, value: str) -> Any:
    method, path, body = WAYS[way]
    response = await client.request(
        method, path, content=body.replace("VALUE", value), headers=JSON
    )
    assert response.is_success, response.text
    return response.json()


@pytest.mark.parametrize("way", WAYS)
async def test_write_warns_if_integer_is_rounded_or_json_field_is_duplicated(
    client: httpx.AsyncClient, way: str
) -> None:
    body = await write(client, way, '{"a": 1, "a": 2, "id": 9007199254740993}')
    assert body["warnings"] == [
        {
            "key": "k",
            "reason": "rounded",
            "message": "The integer 9007199254740993 was rounded to 9007199254740992:"
            " write integers beyond 2^53 as text",
        },
        {
            "key": "k",
            "reason": "repeated_name",
            "message": "The name 'a' is repeated in an object: only its last value was kept",
        },
    ]
    assert (await client.get("/gossip/data/k")).json()["data"] == {"a": 2, "id": 2**53}


@pytest.mark.parametrize("way", WAYS)
async def test_response_includes_warnings_even_if_replication_times_out(
    client: httpx.AsyncClient, fake: FakeNode, way: str
) -> None:
    fake.refusal = services.WriteUnconfirmed(1)
    method, path, body = WAYS[way]
    content = body.replace("VALUE", "9007199254740993")
    response = await client.request(method, path, content=content, headers=JSON)
    assert (response.status_code, response.json()["copies"]) == (504, 1)
    [warning] = response.json()["warnings"]
    assert (warning["key"], warning["reason"]) == ("k", "rounded")


@pytest.mark.parametrize("way", WAYS)
async def test_response_has_no_warnings_if_value_is_stored_as_sent(
    client: httpx.AsyncClient, way: str
) -> None:
    assert "warnings" not in await write(client, way, '{"a": 1.0, "id": "9007199254740993"}')


@pytest.mark.parametrize("more", [0, 1, 900])
async def test_truncated_warning_list_reports_number_omitted(
    client: httpx.AsyncClient, more: int
) -> None:
    writes = [{"key": f"k{n}", "value": 2**53 + 1} for n in range(MAX_WARNINGS + more)]
    response = await client.post(
        "/gossip/batch", content=json.dumps({"writes": writes}), headers=JSON
    )
    warnings = response.json()["warnings"]
    assert [each["key"] for each in warnings[:MAX_WARNINGS]] == [
        f"k{n}" for n in range(MAX_WARNINGS)
    ]
    message = f"The list is cut: it omits {more} more with the reason `rounded`"
    assert warnings[MAX_WARNINGS:] == ([{"reason": "rounded", "message": message}] if more else [])


async def test_rounded_integer_warning_from_python_api_points_to_calling_file(
    fake: FakeNode,
) -> None:
    with pytest.warns(RuntimeWarning, match="rounded") as caught:
        await services.aset("k", {"id": 2**53 + 1})
    with pytest.warns(RuntimeWarning, match="rounded") as more:
        await services.abatch([services.Write("k", [2**64])])
    assert [each.filename for each in (*caught, *more)] == [__file__] * 2
