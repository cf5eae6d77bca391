"""The `effect`, `reason` and `hint` of the client's exceptions, and errors that name a proxy."""

import asyncio
import os
import ssl

import httpx2
import pytest
from httpcore2._trace import Trace

from gossip.texts.http_errors import REASONS, error_json
from gossipnode.client import (
    AnswerLost,
    AsyncClient,
    BadRequest,
    ClientError,
    Congested,
    KeyMissing,
    MemberMissing,
    Unavailable,
    Unconfirmed,
    UnexpectedAnswer,
    Unreachable,
    endpoints,
    messages,
)
from gossipnode.client.failover import NodeSelector
from gossipnode.client.retry import Attempts
from tests.gossipnode.client.responses import answer
from tests.support.network.ports import free_port
from tests.support.servers.certificate import certified
from tests.support.servers.fake_node_server import serving

RETRIED = "The first try got no answer: the write may still happen. The second: "
"""The text that `nginx.conf` puts in front of a message after it has retried a write."""

DELETE = endpoints.delete("k", if_version=None)


def failed(status, message, reason, method="DELETE", **fields):
    """Return an error response with the body that a current node sends."""
    return answer(status, error_json(status, message, reason, **fields), method)


def raised_by(call, response):
    with pytest.raises(ClientError) as raised:
        call.parse_response(response)
    return raised.value


@pytest.mark.parametrize(
    ("status", "reason", "fields", "kind", "effect"),
    [
        (404, "missing-key", {"effect": "applied"}, KeyMissing, "applied"),
        (404, "missing-key", {"effect": "unknown"}, KeyMissing, "unknown"),
        (200, "missing-key", {}, KeyMissing, "none"),
        (404, "missing-member", {}, MemberMissing, "none"),
        (404, "no-route", {}, UnexpectedAnswer, "none"),
        (429, "overloaded", {}, Congested, "none"),
        (429, "throttled", {}, Unavailable, "none"),
        (503, "stopping", {}, Unavailable, "none"),
        (503, "unanswered", {}, AnswerLost, "unknown"),
        (503, "from-a-later-release", {"effect": "unknown"}, AnswerLost, "unknown"),
        (500, "internal", {}, AnswerLost, "unknown"),
        (504, "unconfirmed", {"copies": 1}, Unconfirmed, "applied"),
    ],
)
def test_reason_and_effect_choose_exception_regardless_of_message(
    status, reason, fields, kind, effect
):
    error = raised_by(DELETE, failed(status, "Any text", reason, **fields))
    assert (type(error), error.reason, error.effect) == (kind, reason, effect)
    assert error.hint


@pytest.mark.parametrize(
    ("call", "status", "reason"),
    [
        (DELETE, 404, "missing-key"),
        (DELETE, 400, "invalid"),
        (DELETE, 429, "throttled"),
        (DELETE, 503, "copies"),
        (DELETE, 507, "quota"),
        (endpoints.forget("id"), 404, "missing-member"),
        (endpoints.untag("role"), 404, "no-route"),
        (messages.send("topic", 1, "id"), 404, "unreachable"),
    ],
)
def test_phrase_from_proxy_overrides_effect_and_hint(call, status, reason):
    error = raised_by(call, failed(status, f"{RETRIED}'k' is a problem", reason))
    assert (type(error), error.effect) == (AnswerLost, "unknown")
    assert error.hint != REASONS[reason].hint


def test_unconfirmed_write_stays_applied_after_proxy_retry():
    error = raised_by(DELETE, failed(504, f"{RETRIED}Too few", "unconfirmed", copies=1))
    assert (type(error), error.effect) == (Unconfirmed, "applied")


@pytest.mark.parametrize(
    ("response", "effect"),
    [
        (answer(200, b"<html>Welcome", "DELETE"), "unknown"),
        (answer(200, {"success": True}, "DELETE"), "unknown"),
        (answer(413, b"<html>Too large", "DELETE"), "none"),
    ],
)
def test_effect_of_write_is_inferred_if_response_has_none(response, effect):
    assert raised_by(DELETE, response).effect == effect


@pytest.mark.parametrize(
    "response", [failed(500, "Bug", "internal", "GET"), answer(200, {"success": True})]
)
def test_failed_read_has_no_effect(response):
    attempts = Attempts(NodeSelector(1), 0, 1.0, is_read=True)
    with pytest.raises(ClientError) as raised:
        attempts.retry_delay(raised_by(endpoints.get("k"), response))
    assert raised.value.effect == "none"


@pytest.mark.parametrize("second", [Unreachable("Down"), BadRequest("Invalid")])
def test_delete_recorded_by_provisional_node_stays_applied_after_failover(second):
    response = failed(404, "Key 'k' not found", "missing-key", effect="applied")
    response.headers["Gossip-Stale"] = "provisional"
    attempts = Attempts.of(DELETE, NodeSelector(2), 0, 1.0)
    attempts.begin()
    attempts.retry_delay(raised_by(DELETE, response))
    attempts.begin()
    with pytest.raises(ClientError) as raised:
        attempts.retry_delay(second)
    assert raised.value.effect == "applied"


@pytest.mark.parametrize("exists", [False, True])
def test_certificate_error_names_ssl_cert_file_only_if_missing(
    connect, monkeypatch, tmp_path, exists
):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certified("localhost", tmp_path))
    authority = tmp_path / "authority.pem"
    if exists:
        certified("other.example", tmp_path).rename(authority)
    monkeypatch.setenv("SSL_CERT_FILE", str(authority))
    with serving(tls) as server, pytest.raises(Unreachable) as raised:
        connect(server.url, retries=0).get("k")
    assert (f"SSL_CERT_FILE={authority} is missing" in raised.value.hint) is not exists
    assert ("set SSL_CERT_FILE" in raised.value.hint) is exists


def test_error_from_several_urls_has_each_hint_once(connect):
    urls = [f"http://127.0.0.1:{free_port()}" for _ in range(2)]
    with pytest.raises(Unreachable) as raised:
        connect(urls, retries=0).get("k")
    assert raised.value.hint.count("Check that the node is running") == 1
    assert "proxy" not in f"{raised.value} {raised.value.hint}"


@pytest.fixture
def use_proxy(monkeypatch):
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    return lambda proxy: monkeypatch.setenv("ALL_PROXY", proxy)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_connection_error_names_proxy_without_its_password(connect, use_proxy, scheme):
    proxy = f"127.0.0.1:{free_port()}"
    use_proxy(f"http://user:secret@{proxy}")
    client = connect(f"{scheme}://node.invalid", retries=0)
    # The error must name the proxy that the client uses, even if the environment changes.
    use_proxy("")
    with pytest.raises(Unreachable) as raised:
        client.set("k", 1)
    assert f"{scheme}://node.invalid through the proxy {proxy}: " in str(raised.value)
    assert "add node.invalid to NO_PROXY" in raised.value.hint
    assert "secret" not in f"{raised.value} {raised.value.hint}"


def test_error_response_names_proxy(connect, use_proxy, server):
    use_proxy(server.url)
    server.throttle(1, "50")
    with pytest.raises(Unavailable, match=f"through the proxy {httpx2.URL(server.url).host}:"):
        connect("http://node.invalid").get("k")


def test_forget_without_worker_raises_unavailable_with_unknown_effect():
    response = failed(503, "no worker", "unavailable", effect="unknown")
    error = raised_by(endpoints.forget("member"), response)
    assert (type(error), error.effect) == (Unavailable, "unknown")


def test_json_503_from_gateway_has_unknown_effect():
    error = raised_by(DELETE, answer(503, b'{"message":"No upstream responded"}', "DELETE"))
    assert (type(error), error.effect) == (Unavailable, "unknown")


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.send("orders", 17),
        lambda client: client.send_many([("orders", 17)]),
        lambda client: client.ask("orders", 17),
    ],
    ids=["send", "send_many", "ask"],
)
def test_message_is_not_repeated_after_503_from_gateway(connect, server, other_server, call):
    server.is_failing_gateway = True
    client = connect([server.url, other_server.url])
    with pytest.raises(Unavailable) as raised:
        call(client)
    assert raised.value.effect == "unknown"
    assert (len(server.requests), other_server.requests) == (1, [])
    client.send("orders", 18)
    assert other_server.requests[-1].method == "POST"


def test_unconditional_write_fails_over_after_503_from_gateway(connect, server, other_server):
    server.is_failing_gateway = True
    assert connect([server.url, other_server.url]).set("k", 1).version == 1


@pytest.mark.parametrize(
    ("urls", "condition"), [(1, {}), (2, {"if_absent": True}), (2, {"if_version": 1})]
)
def test_conditional_or_single_url_write_is_not_repeated_after_503_from_gateway(
    connect, server, other_server, urls, condition
):
    server.is_failing_gateway = True
    with pytest.raises(Unavailable):
        connect([server.url, other_server.url][:urls]).set("k", 1, **condition)
    assert (len(server.requests), other_server.requests) == (1, [])


@pytest.mark.parametrize("renamed", ["send_request_headers", "_"], ids=["one event", "all events"])
async def test_closing_client_after_sending_write_reports_unknown_effect(renamed, monkeypatch):
    original = Trace.atrace
    monkeypatch.setattr(
        Trace, "atrace", lambda self, name, info: original(self, name.replace(renamed, "x"), info)
    )
    accepted = asyncio.Queue()
    server = await asyncio.start_server(lambda *pair: accepted.put_nowait(pair), "127.0.0.1", 0)
    async with server:
        client = AsyncClient(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        write = asyncio.create_task(client.set("k", 1))
        reader, writer = await accepted.get()
        await reader.readuntil(b"\r\n\r\n")
        await client.close()
        [error] = await asyncio.gather(write, return_exceptions=True)
        writer.close()
    assert (type(error), error.effect) == (AnswerLost, "unknown")
