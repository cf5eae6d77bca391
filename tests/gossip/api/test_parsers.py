"""Keys and values survive parsing, and no body causes an unexpected exception."""

from io import BytesIO
from urllib.parse import quote

import msgspec
import pytest
from asgiref.sync import async_to_sync
from django.core.handlers.asgi import ASGIRequest
from hypothesis import given
from hypothesis import strategies as st
from rest_framework.exceptions import APIException

from gossip.api import parsers
from gossip.core.replica.canonical_json import parse
from gossip.services import LIMITS
from tests.support.fakes.asgi import scope

JSON = {"content-type": "application/json"}
VALID = rb'{"key":"\u00e9","value":[{"a":"\ud83d\ude00"},-1.5e3,null]}'
keys = st.text(st.characters(exclude_categories=["Cs"]), min_size=1, max_size=40)


@pytest.mark.slow
@given(keys, st.booleans())
def test_a_percent_encoded_key_comes_back_unchanged(key: str, shy: bool) -> None:
    quoted = quote(key, safe="") if shy else "".join(f"%{byte:02x}" for byte in key.encode())
    request = ASGIRequest(scope("GET", f"/gossip/data/{quoted}".encode()), BytesIO())
    decoded = request.path.removeprefix("/gossip/data/")
    assert parsers.key_in_path(request, decoded) == key


def status_of(body: bytes) -> int:
    request = ASGIRequest(scope("POST", b"/gossip/data", headers=JSON), BytesIO(body))
    try:
        async_to_sync(parsers.write)(request)
    except APIException as refusal:
        return refusal.status_code
    return 201


@pytest.mark.slow
@given(st.integers(0, len(VALID)), st.integers(0, 3), st.binary(max_size=6))
def test_corrupted_body_is_parsed_or_rejected_with_400(at: int, cut: int, junk: bytes) -> None:
    assert status_of(VALID[:at] + junk + VALID[at + cut :]) in {201, 400}


@pytest.mark.slow
@given(st.recursive(st.none() | st.integers() | st.text(), st.lists, max_leaves=5))
def test_parsed_value_equals_sent_value(value: object) -> None:
    body = b'{"value": %b, "key": "k"}' % msgspec.json.encode(value)
    request = ASGIRequest(scope("POST", b"/gossip/data", headers=JSON), BytesIO(body))
    assert parse(bytes(async_to_sync(parsers.write)(request).value)) == value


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
