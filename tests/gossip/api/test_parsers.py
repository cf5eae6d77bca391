"""Property tests: keys and values survive parsing, and no body causes an unexpected exception."""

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
from tests.support.fakes.asgi import scope

pytestmark = pytest.mark.slow

JSON = {"content-type": "application/json"}
VALID = rb'{"key":"\u00e9","value":[{"a":"\ud83d\ude00"},-1.5e3,null]}'
keys = st.text(st.characters(exclude_categories=["Cs"]), min_size=1, max_size=40)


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


@given(st.integers(0, len(VALID)), st.integers(0, 3), st.binary(max_size=6))
def test_corrupted_body_is_parsed_or_rejected_with_400(at: int, cut: int, junk: bytes) -> None:
    assert status_of(VALID[:at] + junk + VALID[at + cut :]) in {201, 400}


@given(st.recursive(st.none() | st.integers() | st.text(), st.lists, max_leaves=5))
def test_parsed_value_equals_sent_value(value: object) -> None:
    body = b'{"value": %b, "key": "k"}' % msgspec.json.encode(value)
    request = ASGIRequest(scope("POST", b"/gossip/data", headers=JSON), BytesIO(body))
    assert parse(bytes(async_to_sync(parsers.write)(request).value)) == value
