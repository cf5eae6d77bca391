"""The counting of login attempts. The tests of the login guards use the login view."""

import pytest
from django.contrib import admin
from django.test import Client

from gossip.admin.login_limit import (
    MAX_ADDRESSES,
    MAX_ATTEMPTS,
    MAX_PROXY_ATTEMPTS,
    WINDOW,
    LoginLimit,
    TooManyAttempts,
)
from tests.gossipnode.client.virtual import Clock


def try_login(limit, client, proxy=None):
    """Count an attempt. Return the seconds to wait if it is refused, and 0 otherwise."""
    try:
        limit.count(client, proxy or client)
    except TooManyAttempts as error:
        return error.retry_after
    return 0


def test_limit_blocks_only_failing_address_until_oldest_attempt_expires():
    limit = LoginLimit(clock := Clock())
    for _ in range(MAX_ATTEMPTS):
        assert try_login(limit, "a") == 0
        clock.now += 1
    assert try_login(limit, "a") == WINDOW - MAX_ATTEMPTS
    assert try_login(limit, "b") == 0
    clock.now += WINDOW - MAX_ATTEMPTS
    assert try_login(limit, "a") == 0
    assert try_login(limit, "a") == 1


def test_successful_login_does_not_reset_earlier_failures():
    limit = LoginLimit(clock := Clock())
    successful = limit.count("a", "a")
    clock.now += 100
    for _ in range(MAX_ATTEMPTS - 1):
        limit.count("a", "a")
    limit.take_back(successful)
    assert [try_login(limit, "a"), try_login(limit, "a")] == [0, WINDOW]


def test_login_limit_shared_by_clients_of_proxy_ignores_successful_and_blocked_logins():
    limit = LoginLimit(Clock())
    for _ in range(MAX_PROXY_ATTEMPTS):
        limit.take_back(limit.count("user", "proxy"))
        try_login(limit, "guesser", "proxy")
    for number in range(MAX_PROXY_ATTEMPTS - MAX_ATTEMPTS):
        assert try_login(limit, f"client {number}", "proxy") == 0
    assert try_login(limit, "user", "proxy") == WINDOW


def test_ipv6_network_counts_as_one_address():
    limit = LoginLimit()
    for number in range(MAX_ATTEMPTS):
        try_login(limit, f"2001:db8::{number:x}")
        try_login(limit, f"192.0.2.{number}")
    assert try_login(limit, "2001:db8::ffff") > 0
    assert try_login(limit, "2001:db8:0:1::") == 0
    assert try_login(limit, "192.0.2.0") == 0


@pytest.mark.slow
def test_oldest_address_is_forgotten_when_table_is_full():
    limit = LoginLimit()
    attempts = [limit.count("first", "first") for _ in range(MAX_ATTEMPTS)]
    for number in range(MAX_ADDRESSES - 1):
        try_login(limit, f"{number}")
    with pytest.raises(TooManyAttempts):
        limit.count("first", "first")
    try_login(limit, "one more")
    # A login can succeed after its address has been forgotten.
    limit.take_back(attempts[0])
    assert try_login(limit, "first") == 0


def test_ipv4_clients_of_dual_stack_socket_are_counted_separately():
    limit = LoginLimit(Clock())
    for _ in range(MAX_ATTEMPTS):
        assert try_login(limit, "::ffff:192.0.2.1") == 0
    assert try_login(limit, "::ffff:192.0.2.2") == 0
    assert try_login(limit, "::1") == 0
    assert try_login(limit, "192.0.2.1") == WINDOW


@pytest.mark.django_db
def test_login_page_opens_after_limit_is_reached(monkeypatch):
    # `admin.site` is a lazy proxy. Undoing a patch of the proxy would delete the real attribute.
    monkeypatch.setattr(admin.site.login.__self__, "login_limit", limit := LoginLimit())
    for _ in range(MAX_ATTEMPTS):
        limit.count("127.0.0.1", "127.0.0.1")
    client = Client(headers={"host": "localhost"})
    assert client.post("/admin/login/").status_code == 429
    assert client.get("/admin/login/").status_code == 200
