"""Tests for the `reason`, `effect` and `hint` of errors.

See also `tests/integration/http_api/test_effect_of_failed_delete.py`.
"""

import json
from typing import Any, get_args

import httpx2
import pytest
from django.core.exceptions import BadRequest
from django.http import Http404, HttpRequest
from django.middleware.gzip import GZipMiddleware
from django.test import RequestFactory
from django.urls import resolve

from gossip.api import exceptions
from gossip.api.schema import document
from gossip.core.errors import (
    Uncertainty,
    Unsure,
    WriteRefusal,
    WriteRefused,
    WriteUnanswered,
    WriteUnconfirmed,
)
from gossip.core.replica.entries import Entry
from gossip.runtime.message_queue import SendRefusal, SendRefused
from gossip.services import ForgetRefused, Unavailable, UnknownKey, UnknownMember
from gossip.services.batches import STEP
from gossip.texts.http_errors import REASONS
from tests.support.fakes.fake_node import FakeNode


def literals(kind):
    """Return the strings that a type allows, which may consist of aliases, unions and literals."""
    if isinstance(kind, str):
        return [kind]
    return [text for part in get_args(getattr(kind, "__value__", kind)) for text in literals(part)]


def respond(error):
    return exceptions.exception_handler(error, {"request": RequestFactory().put("/")})


def test_openapi_document_lists_reason_with_statuses_effect_and_hint() -> None:
    schemas = document()["components"]["schemas"]
    row = f"| `overloaded` | 429, 503 | `none` | {REASONS['overloaded'].hint} |"
    assert row in schemas["Error"]["description"]
    assert set(schemas["ErrorEffect"]["enum"]) == {it.effect for it in REASONS.values()}


@pytest.mark.parametrize(
    "error",
    [
        *map(WriteRefused, literals(WriteRefusal)),
        *map(SendRefused, literals(SendRefusal)),
        *map(Unsure, literals(Uncertainty)),
        *(WriteUnconfirmed(1), WriteUnanswered("lost")),
        *(UnknownKey("k"), UnknownMember("0x1"), ForgetRefused("connected")),
    ],
    ids=lambda error: f"{type(error).__name__}-{error.reason}",
)
def test_exception_gets_declared_reason_and_status(error):
    assert error.reason in REASONS
    response = respond(error)
    assert json.loads(response.content)["reason"] == error.reason
    assert response.status_code in REASONS[error.reason].statuses


def test_undeclared_reason_gets_503_and_unknown_effect():
    response = respond(WriteRefused("from-project"))
    body = json.loads(response.content)
    assert (response.status_code, body["effect"], body["hint"]) == (503, "unknown", "")


@pytest.mark.parametrize(
    ("request_line", "options", "advice"),
    [
        ("DELETE /gossip/data", {}, "DELETE /gossip/data/KEY"),
        ("PUT /gossip/data/k", {"headers": {"Content-Type": "application/json"}}, "value itself"),
        (
            "PUT /gossip/data/k",
            {"headers": {"Content-Type": "application/json"}, "content": "Back soon"},
            "value itself",
        ),
        ("GET /ws", {}, "Clients use the paths under /gossip/"),
        ("DELETE /gossip/peers/0xme", {}, "ask another node to forget it"),
        ("POST /gossip/data", {"json": {"key": "k", "value": 1, "ttl": "60s"}}, "of seconds"),
        ("PUT /gossip/data/k?ttl=60s", {"json": 1}, "of seconds"),
        ("POST /gossip/data", {"json": {"value": 1}}, '{"key": "banner"'),
        ("GET /gossip/data", {"headers": {"Host": "other.example:3001"}}, "without the port"),
        (
            "POST /gossip/batch",
            {"json": {"writes": [{"key": "k", "value": 1, "ttl": "60s"}]}},
            "of seconds",
        ),
    ],
)
async def test_hint_gives_remedy_for_common_mistake(
    client: httpx2.AsyncClient, request_line: str, options: dict[str, Any], advice: str
) -> None:
    response = await client.request(*request_line.split(), **options)
    assert advice in response.json()["hint"]


@pytest.mark.parametrize(
    "request_line", ["PUT /gossip/data/k", "DELETE /gossip/data/k", "PUT /v1/kv/k"]
)
async def test_unanswered_write_has_unknown_effect(
    client: httpx2.AsyncClient, fake: FakeNode, request_line: str
) -> None:
    fake.refusal = WriteUnanswered("the worker was lost")
    body = (await client.request(*request_line.split(), json=1)).json()
    assert (body["reason"], body["effect"]) == ("unanswered", "unknown")


async def test_delete_of_missing_key_has_unknown_effect_if_worker_is_lost_after_commit(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    batch = fake.batch

    async def lose_worker_afterwards(*arguments: Any) -> Any:
        written = await batch(*arguments)
        fake.unavailable = Unavailable("the worker was lost")
        return written

    monkeypatch.setattr(fake, "batch", lose_worker_afterwards)
    response = await client.delete("/gossip/data/k")
    assert (response.status_code, response.json()["effect"]) == (404, "unknown")


async def test_unconfirmed_recursive_delete_has_applied_effect(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.hold(Entry("a/1", 1, b"1"))
    fake.refusal = WriteUnconfirmed(1)
    assert (await client.delete("/v1/kv/a/?recurse")).json()["effect"] == "applied"


async def test_recursive_delete_that_fails_halfway_has_unknown_effect(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake.hold(*(Entry(f"a/{number}", 1, b"1") for number in range(STEP + 1)))
    batch = fake.batch

    async def fail_next_batch(*arguments: Any) -> Any:
        written = await batch(*arguments)
        fake.refusal = WriteRefused("journal")
        return written

    monkeypatch.setattr(fake, "batch", fail_next_batch)
    body = (await client.delete("/v1/kv/a/?recurse")).json()
    assert sum(not entry.deleted for entry in await fake.held()) == 1
    assert body["effect"] == "unknown"
    assert "don't repeat" not in body["hint"]


async def test_forget_has_unknown_effect_if_worker_is_lost(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.unavailable = Unavailable("the worker was lost")
    body = (await client.delete("/gossip/peers/other")).json()
    assert (body["reason"], body["effect"]) == ("unavailable", "unknown")


@pytest.mark.parametrize(
    ("view", "error"), [(exceptions.bad_request, BadRequest()), (exceptions.not_found, Http404())]
)
@pytest.mark.parametrize(
    ("method", "is_resolved", "effect"),
    [("PUT", True, "unknown"), ("PUT", False, "none"), ("GET", True, "none")],
)
def test_error_from_project_middleware_has_unknown_effect_if_view_may_have_written(
    view: Any, error: Exception, method: str, is_resolved: bool, effect: str
) -> None:
    request = RequestFactory().generic(method, "/gossip/data/k")
    request.resolver_match = resolve(request.path) if is_resolved else None
    assert f'"effect":"{effect}"' in view(request, error).content.decode()


async def test_gzip_middleware_leaves_error_editable_for_proxy(fake: FakeNode) -> None:
    async def call_view(request: HttpRequest) -> Any:
        return await resolve(request.path).func(request, key="k")

    request = RequestFactory().delete(
        "/gossip/data/k", headers={"Accept-Encoding": "gzip", "Host": "localhost:3001"}
    )
    response: Any = await GZipMiddleware(call_view)(request)
    assert b'"reason":"missing-key"' in response.content


async def test_hint_for_missing_field_does_not_mention_ttl(client):
    assert "ttl" not in (await client.post("/gossip/data", json={"value": 1})).json()["hint"]


@pytest.mark.parametrize(
    ("changes", "headers", "advice"),
    [
        ({"http_access": "local"}, {"Via": "proxy"}, "directly to localhost"),
        ({}, {"Origin": "https://other.example"}, "GOSSIP_CORS_ORIGINS"),
        ({"read_tokens": frozenset({"reader"})}, {"Authorization": "Bearer reader"}, "a token"),
    ],
)
async def test_hint_recommends_token_only_if_token_would_help(
    configure, fake, changes, headers, advice
):
    body = (await configure(**changes).put("/gossip/data/k", json=1, headers=headers)).json()
    assert body["reason"] == "forbidden"
    assert advice in body["hint"]
    for_caller = body["hint"].partition("To allow other clients")[0]
    assert ("token" in for_caller) == ("token" in advice)
