"""What the clients do when a node or a proxy stops responding."""

import time

import pytest

from gossipnode.client import Unavailable, Unreachable, WaitTimeout, retry
from gossipnode.client.retry import TIMEOUT

pytestmark = pytest.mark.slow


def test_wait_observes_time_limit_while_listing_hangs(connect, server):
    server.is_frozen, server.frozen_path = True, "/state"
    start = time.monotonic()
    with pytest.raises(WaitTimeout):
        connect(server.url, timeout=60).wait("k", within=5)
    assert time.monotonic() - start < 30
    assert sum("/state" in request.path for request in server.requests) == 1


@pytest.fixture
def silent_proxy(other_server, monkeypatch):
    other_server.is_frozen = True
    monkeypatch.setenv("https_proxy", other_server.url)
    monkeypatch.setenv("no_proxy", "none.test")
    return other_server


def test_write_fails_over_if_proxy_does_not_answer_connect(connect, server, silent_proxy):
    assert connect(["https://off.test", server.url], timeout=2).set("k", 1).version == 1
    assert [request.method for request in silent_proxy.requests] == ["CONNECT"]
    assert [request.method for request in server.requests] == ["POST"]


def test_error_names_proxy_that_does_not_answer_connect(connect, silent_proxy):
    with pytest.raises(Unreachable, match=r"cannot reach https://off\.test through the proxy"):
        connect("https://off.test", timeout=3, retries=0).set("k", 1)


def test_write_receives_error_that_node_sends_after_default_timeout(connect, server, monkeypatch):
    # Allow more than the usual second, so that a busy machine can't delay the response past it.
    assert retry.GRACE > 0.1
    monkeypatch.setattr(retry, "GRACE", 30)
    server.delay = TIMEOUT + 0.1
    server.throttle(1, "60")
    with pytest.raises(Unavailable, match="HTTP 429"):
        connect(server.url).set("k", 1)
