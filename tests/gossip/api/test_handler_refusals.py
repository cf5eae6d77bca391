"""Requests that `ApiHandler` answers before it calls a view."""

from gossip.api.parsers import MAX_BODY


async def test_charset_that_is_not_text_encoding_is_refused(client):
    headers = {"Content-Type": "application/json; charset=hex"}
    response = await client.put("/gossip/data/k", content=b"1", headers=headers)
    assert response.status_code == 400
    assert "Content-Type is malformed" in response.text


async def test_declared_length_is_checked_before_token(configure):
    client = configure(api_tokens=frozenset({"api"}))
    headers = {"Content-Length": str(MAX_BODY + 1)}
    assert (await client.put("/gossip/data/k", headers=headers)).status_code == 413


async def test_higher_size_limit_of_batches_applies_only_to_post(client):
    headers = {"Content-Length": str(MAX_BODY + 1)}
    assert (await client.put("/gossip/batch", headers=headers)).status_code == 413


async def test_preflight_request_of_allowed_origin_needs_no_token(configure):
    origin = "https://shop.example"
    client = configure(
        cors_origins=frozenset({origin}), api_tokens=frozenset({"api"}), read_access="token"
    )
    headers = {"Origin": origin, "Access-Control-Request-Method": "PUT"}
    assert (await client.options("/gossip/data/k", headers=headers)).status_code == 204
