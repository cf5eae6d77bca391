"""The limit on the nesting of a value in the body of `POST /gossip/data`."""

from gossip.services import LIMITS


async def post(client, value):
    body = b'{"key":"k","value":%b}' % value
    headers = {"Content-Type": "application/json"}
    return await client.post("/gossip/data", content=body, headers=headers)


async def test_value_at_depth_limit_is_stored(client):
    assert (await post(client, b"[" * LIMITS.depth + b"]" * LIMITS.depth)).is_success


async def test_excessive_depth_is_refused_before_body_is_parsed(client):
    # The brackets aren't closed, so the parser would report a syntax error instead.
    response = await post(client, b"[" * (LIMITS.depth + 1))
    assert response.status_code == 400
    assert f"nested deeper than {LIMITS.depth}" in response.text
