"""Tests the admin's sessions, including logins while the database fails."""

import sqlite3
from datetime import timedelta
from itertools import count

import pytest
from django.contrib import admin
from django.contrib.sessions.models import Session
from django.db import connection
from django.test import Client
from django.utils import timezone
from structlog.testing import capture_logs

from gossip.admin.login_limit import MAX_ATTEMPTS, LoginLimit

pytestmark = pytest.mark.django_db(transaction=True)


@pytest.fixture
def visitor(admin_user, monkeypatch):
    """A test client that isn't logged in."""
    monkeypatch.setattr(admin.site.get_urls.__self__, "login_limit", LoginLimit())
    return Client(headers={"host": "localhost"})


def log_in(client):
    return client.post("/admin/login/", {"username": "admin", "password": "password"})


def writes_fail_after(writes, code="SQLITE_FULL"):
    """Make every write fail with this error code, except for the first `writes`."""
    numbers = count()

    def execute(run, sql, *arguments):
        if sql.startswith(("INSERT", "UPDATE", "DELETE")) and next(numbers) >= writes:
            error = sqlite3.OperationalError("the write failed")
            error.sqlite_errorname = code
            with connection.wrap_database_errors:
                raise error
        return run(sql, *arguments)

    return connection.execute_wrapper(execute)


def test_logout_invalidates_copied_cookie(visitor, settings):
    log_in(visitor)
    copy, name = Client(headers={"host": "localhost"}), settings.SESSION_COOKIE_NAME
    copy.cookies[name] = visitor.cookies[name].value
    assert copy.get("/admin/").status_code == 200
    visitor.post("/admin/logout/")
    assert copy.get("/admin/").status_code == 302


def test_login_deletes_only_expired_sessions(visitor):
    for key, hours in (("expired", -1), ("valid", 1)):
        Session.objects.create(pk=key, expire_date=timezone.now() + timedelta(hours=hours))
    log_in(visitor)
    assert set(Session.objects.values_list("pk", flat=True)) == {
        "valid",
        visitor.session.session_key,
    }


def test_login_deletes_limited_number_of_sessions(visitor):
    past = timezone.now() - timedelta(hours=1)
    Session.objects.bulk_create(Session(pk=number, expire_date=past) for number in range(1_200))
    log_in(visitor)
    assert Session.objects.filter(expire_date=past).count() == 700


def test_login_blames_other_writes_for_locked_database(visitor):
    with writes_fail_after(0, "SQLITE_BUSY"), capture_logs() as logs:
        response = log_in(visitor)
    assert response.status_code == 503
    assert "the database is busy with other writes" in response.text
    [detail] = [line["detail"] for line in logs if line["event"] == "admin_session_failed"]
    assert "other writes" in detail
    assert "backup" not in detail


def test_login_explains_full_disk_whichever_write_fails(visitor):
    for writes in range(MAX_ATTEMPTS):
        with writes_fail_after(writes):
            response = log_in(visitor)
        if response.status_code != 503:
            break
        assert "disk is full" in response.text
        assert visitor.get("/admin/").status_code == 302
    assert writes > 1
    assert response.status_code == 302
    assert visitor.get("/admin/").status_code == 200


def test_logins_on_full_disk_do_not_count_as_failed(visitor):
    with writes_fail_after(0):
        assert {log_in(visitor).status_code for _ in range(MAX_ATTEMPTS + 1)} == {503}
    assert log_in(visitor).status_code == 302


def test_logout_on_full_disk_reports_failure(client):
    with writes_fail_after(0):
        response = client.post("/admin/logout/")
    assert response.status_code == 503
    assert "You can't log out, because the database's disk is full" in response.text


def test_missing_table_is_explained_with_and_without_cookie(visitor, client):
    with connection.schema_editor() as editor:
        editor.delete_model(Session)
    try:
        responses = log_in(visitor), client.get("/admin/"), client.get("/admin/login/")
    finally:
        with connection.schema_editor() as editor:
            editor.create_model(Session)
    for response in responses:
        assert response.status_code == 503
        assert "a table is missing" in response.text
