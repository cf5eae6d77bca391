"""Refusals of the access checks that other checks normally hide, and the wording of refusals."""

import pytest

from gossip.api.access_rules import AccessLevel
from gossip.api.permissions import RouteGuard
from gossip.api.requests import bare_request
from tests.support.clients.api_tokens import tokens
from tests.support.fakes.asgi import scope

__all__ = ["tokens"]


def test_tokenless_write_to_unknown_host_is_refused_without_host_middleware():
    guard = RouteGuard({"PUT": AccessLevel.WRITE}, {})
    assert guard.refusal(bare_request(scope("PUT", b"/gossip/data/k"))) is None
    rebound = scope("PUT", b"/gossip/data/k", headers={"host": "other.example"})
    refusal = guard.refusal(bare_request(rebound))
    assert refusal.status_code == 403
    assert "GOSSIP_ALLOWED_HOSTS" in refusal.text


def test_local_access_mode_refuses_remote_read_without_middleware(configure):
    configure(local_http=True)
    guard = RouteGuard({"GET": AccessLevel.READ}, {})
    remote = scope("GET", b"/gossip/data", client=("192.0.2.7", 50_000))
    refusal = guard.refusal(bare_request(remote))
    assert refusal.status_code == 403
    assert "GOSSIP_HTTP_ACCESS" in refusal.text


@pytest.mark.parametrize("path", ["/gossip/data", "/unknown"])
async def test_local_access_mode_refuses_remote_client_on_any_path(configure, fake, path):
    response = await configure(local_http=True, address="192.0.2.7").get(path)
    assert response.status_code == 403
    assert "GOSSIP_HTTP_ACCESS" in response.text


@pytest.mark.parametrize("path", ["/health", "/healthz", "/readyz/"])
async def test_local_access_mode_allows_remote_probes(configure, fake, path):
    response = await configure(local_http=True, address="192.0.2.7").get(path)
    assert response.status_code == 200


@pytest.mark.parametrize("method", ["GET", "PUT"])
@pytest.mark.parametrize("has_file", [True, False])
async def test_401_mentions_tokens_file_only_if_it_is_set(configure, tokens, method, has_file):
    client = configure(**tokens if has_file else tokens | {"tokens_file": None})
    response = await client.request(method, "/gossip/data/k")
    assert response.status_code == 401
    assert ("GOSSIP_TOKENS_FILE" in response.text) is has_file


async def test_write_fails_with_503_if_tokens_file_is_missing(configure, fake, tmp_path):
    client = configure(tokens_file=tmp_path / "missing.toml")
    response = await client.put("/gossip/data/k", json=1, headers={"Authorization": "Bearer a"})
    assert response.status_code == 503
    assert "GOSSIP_TOKENS_FILE cannot be used" in response.text
    assert await fake.held() == []


async def test_preflight_request_reaches_view_if_no_cors_origin_is_set(client):
    headers = {"Origin": "https://other.example", "Access-Control-Request-Method": "PUT"}
    response = await client.options("/gossip/data/k", headers=headers)
    assert "PUT" in response.headers["Allow"]
    assert "Access-Control-Allow-Origin" not in response.headers
