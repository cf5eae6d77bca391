"""Every door refuses a value or a request that would be stored differently than it was sent."""

import pytest

from gossip import services
from tests.support.fakes.fake_node import NOW

JSON = {"Content-Type": "application/json"}
OTHER = '{"key":"other","value":1,"version":%d}' % NOW  # noqa: UP031
DOORS = {
    "put": ("PUT", "/gossip/data/k", "VALUE"),
    "post": ("POST", "/gossip/data", '{"key":"k","value":VALUE}'),
    "writes": (
        "POST",
        "/gossip/batch",
        '{"writes":[{"key":"o","value":1},{"key":"k","value":VALUE}]}',
    ),
    "entries": (
        "POST",
        "/gossip/batch",
        f'{{"entries":[{OTHER},{{"key":"k","version":{NOW},"value":VALUE}}]}}',
    ),
    "message": ("POST", "/gossip/messages", '{"topic":"t","to":null,"value":VALUE}'),
    "messages": ("POST", "/gossip/messages", '{"messages":[{"topic":"t","value":VALUE}]}'),
    "query": ("POST", "/gossip/messages", '{"topic":"t","wait":0.01,"value":VALUE}'),
}


async def send(client, door, value):
    method, path, body = DOORS[door]
    return await client.request(method, path, content=body.replace("VALUE", value), headers=JSON)


@pytest.mark.parametrize("door", DOORS)
@pytest.mark.parametrize(
    ("value", "cause"),
    [
        ('{"id": 9007199254740993}', "as a string"),
        ("1.000000000000000001", "as a string"),
        ('{"a": 1, "a": 2}', "'a' twice"),
    ],
)
async def test_inexact_value_is_refused(client, fake, door, value, cause):
    response = await send(client, door, value)
    assert response.status_code == 400
    assert cause in response.json()["message"]
    assert await fake.held() == []


@pytest.mark.parametrize("door", [door for door in DOORS if door != "put"])
async def test_repeated_field_of_request_is_refused(client, fake, door):
    response = await send(client, door, '1,"value":2')
    assert response.status_code == 400
    assert "'value' twice" in response.json()["message"]
    assert await fake.held() == []


async def test_repeated_field_in_batch_is_reported_with_its_key(client, fake):
    assert (await send(client, "writes", '1,"value":2')).json()["key"] == "k"


async def test_batch_with_two_lists_of_writes_is_refused(client, fake):
    body = '{"writes":[{"key":"a","value":1}],"writes":[{"key":"b","value":1}]}'
    assert (await client.post("/gossip/batch", content=body, headers=JSON)).status_code == 400


@pytest.mark.parametrize("door", DOORS)
async def test_exact_value_is_accepted(client, door):
    value = '{"a": 1.0, "id": "9007199254740993", "url": "a\\u003ab", "wei": 1000000000000000000}'
    assert (await send(client, door, value)).is_success


@pytest.mark.parametrize(
    "call",
    [
        lambda value: services.aset("k", value),
        lambda value: services.abatch([services.Write("k", value)]),
        lambda value: services.amerge([services.Entry("k", NOW, b"%d" % value)]),
        lambda value: services.asend("topic", value),
    ],
)
@pytest.mark.parametrize("value", [2**53 + 1, 10**23])
async def test_services_refuse_inexact_integer(fake, call, value):
    with pytest.raises(services.EntryFault, match="as a string"):
        await call(value)
    assert await fake.held() == []
