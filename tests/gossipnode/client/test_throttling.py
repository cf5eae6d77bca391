"""A 429 response is temporary: the client tries the next URL and respects `Retry-After`."""

import time
from email.utils import formatdate

import httpx2
import pytest

from gossipnode.cli.exit_codes import ExitCode
from gossipnode.cli.main import main
from gossipnode.client import Congested, Unavailable, WaitTimeout, endpoints
from gossipnode.client.failover import NodeSelector, Probe
from gossipnode.client.listen import Subscriber
from gossipnode.client.responses import fields, require_caught_up
from gossipnode.client.retry import Attempts
from gossipnode.client.watch import Watcher
from gossipnode.client.watch_targets import KeysTarget
from tests.gossipnode.client.responses import URL, answer
from tests.gossipnode.client.virtual import Clock

pytestmark = pytest.mark.slow

USES = {
    "get": lambda client: client.get("k"),
    "set": lambda client: client.set("k", 1),
    "send": lambda client: client.send("topic", 1),
    "watch": lambda client: next(client.watch(current=True)),
    "listen": lambda client: client.listen(),
}
DOWN = httpx2.ConnectError("refused", request=httpx2.Request("GET", URL))


def throttled(retry_after, **headers):
    response = answer(429, b"<h1>Too Many Requests</h1>", **{"Retry-After": retry_after}, **headers)
    with pytest.raises(Unavailable, match="is limiting requests") as raised:
        fields(response)
    return raised.value


@pytest.mark.parametrize("use", USES)
def test_throttled_request_is_retried_with_delay_from_retry_after_header(connect, server, use):
    server.throttle(1, "0.3")
    USES[use](connect(server.url))
    refused, repeated, *_ = server.requests
    assert repeated.path == refused.path
    assert repeated.time - refused.time >= 0.29


@pytest.mark.parametrize("use", USES)
def test_throttled_request_goes_to_next_url(connect, server, other_server, use):
    server.throttle(100, "50")
    USES[use](connect([server.url, other_server.url], retries=0))
    assert [each.path for each in server.requests] == [other_server.requests[0].path]


@pytest.mark.parametrize("use", ["get", "set", "send"])
def test_call_raises_instead_of_waiting_for_long_retry_after(connect, server, use):
    server.throttle(1, "11")
    with pytest.raises(Unavailable, match="HTTP 429, retry after 11 s") as raised:
        USES[use](connect(server.url))
    assert isinstance(raised.value, Congested) == (use == "send")
    assert (raised.value.retry_after, len(server.requests)) == (11, 1)


def test_send_raises_congested_error_if_every_node_throttles_message(connect, server, other_server):
    server.throttle(1, "30")
    other_server.throttle(1, "20")
    with pytest.raises(Congested) as raised:
        connect([server.url, other_server.url]).send("topic", 1)
    assert (raised.value.throttled, raised.value.retry_after) == (True, 20)


def test_throttled_conditional_write_is_retried_on_same_node(connect, server, other_server):
    server.throttle(1, "0")
    connect([server.url, other_server.url]).set("k", 1, if_version=1)
    assert (len(server.requests), other_server.requests) == (2, [])


def test_watch_retries_rate_limited_key_listing_even_with_retries_disabled(connect, server):
    server.throttle(3, "0", path="/state")
    assert next(connect(server.url, retries=0).watch(current=True)).key == "k"
    assert server.refusals == 0


def test_waiting_for_key_times_out_on_time_despite_longer_retry_after_header(connect, server):
    server.throttle(100, "9", path="/state")
    began = time.monotonic()
    with pytest.raises(WaitTimeout):
        connect(server.url).wait("k", within=0.3)
    assert time.monotonic() - began < 5


@pytest.mark.parametrize(
    ("header", "seconds"),
    [
        ("7", 7),
        ("0", 0),
        ("Sun, 06 Nov 1994 08:49:37 GMT", 30),
        ("Sunday, 06-Nov-94 08:49:37 GMT", 30),
        ("Sun Nov  6 08:49:37 1994", 30),
        ("Sun, 06 Nov 1994 08:00:00 GMT", 0),
        pytest.param("9" * 400, 86_400, id="huge"),
        *((invalid, 1) for invalid in ("", "soon", "-5", "nan", "Sun, 99 Nov 1994 08:49:37 GMT")),
    ],
)
def test_retry_after_is_parsed_as_seconds_or_date(header, seconds):
    assert throttled(header, Date="Sun, 06 Nov 1994 08:49:07 GMT").retry_after == seconds


def test_retry_after_date_uses_local_clock_without_date_header():
    assert 90 < throttled(formatdate(time.time() + 100, usegmt=True)).retry_after <= 100


def test_throttled_readiness_check_reports_retry_after():
    with pytest.raises(Unavailable, match="HTTP 429, retry after 4 s"):
        require_caught_up(answer(429, b"", **{"Retry-After": "4"}))


def test_retry_goes_to_node_with_shortest_retry_after_delay():
    clock = Clock()
    attempts = Attempts.of(endpoints.get("k"), NodeSelector(2, clock), 1, 10.0)
    assert (attempts.begin(), attempts.retry_delay(throttled("30"))) == (0, 0)
    assert (attempts.begin(), attempts.retry_delay(throttled("2"))) == (1, 2)
    clock.now += 2
    assert attempts.begin() == 1
    with pytest.raises(Unavailable) as raised:
        attempts.retry_delay(throttled("3"))
    assert raised.value.retry_after == 3


def test_throttled_streams_wait_at_most_one_minute():
    watcher = Watcher(
        KeysTarget("", current=False, exact=False), NodeSelector(1, Clock()), retries=2
    )
    for stream in (watcher, Subscriber("", [URL], 2, 10.0, clock=Clock())):
        assert stream.retry_delay(throttled("3600")) == 60


def test_streams_retry_other_node_while_first_is_throttled():
    watcher = Watcher(
        KeysTarget("", current=False, exact=False), NodeSelector(2, Clock()), retries=9
    )
    listener = Subscriber("", [URL, URL], 9, 10.0, clock=Clock())
    for stream, next_node in ((watcher, lambda: watcher.node), (listener, listener.begin)):
        assert (next_node(), stream.retry_delay(throttled("50"))) == (0, 0)
        for _ in range(3):
            assert next_node() == 1
            assert stream.retry_delay(DOWN) < 1


def test_throttled_node_is_not_probed_before_retry_after():
    clock = Clock()
    nodes = NodeSelector(2, clock)
    Probe(nodes, 0).finish(answer(429, b"", "HEAD", **{"Retry-After": "30"}))
    clock.now += 29
    assert list(nodes.probes(1)) == []
    clock.now += 1
    assert [probe.node for probe in nodes.probes(1)] == [0]


def test_export_command_fails_on_http_429_instead_of_requesting_partial_export(
    server, tmp_path, capsys, monkeypatch
):
    # The command sets this variable, so let the fixture restore it.
    monkeypatch.setenv("GOSSIP_URL", "")
    server.throttle(1, "11")
    code = main(["export", str(tmp_path / "state.jsonl"), "--url", server.url])
    assert (code, len(server.requests)) == (ExitCode.UNREACHABLE, 1)
    assert "HTTP 429" in capsys.readouterr().err
