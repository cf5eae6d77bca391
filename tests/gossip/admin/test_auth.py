"""The creation of the first superuser, and the page for a failed CSRF check."""

import pytest
from django.contrib.auth.models import User
from django.test import RequestFactory, override_settings
from structlog.testing import capture_logs

from gossip.admin.auth import NO_COOKIE, form_refused, make_first_user


@pytest.mark.django_db
def test_rejected_user_logs_warning_instead_of_raising():
    with capture_logs() as logs:
        make_first_user("", "password", "")
    assert [log["event"] for log in logs] == ["administrator_not_made"]
    assert not User.objects.exists()


@pytest.mark.parametrize(
    ("uses_sessions", "cookie", "expected"),
    [
        (False, "session=1", NO_COOKIE),
        (False, "csrf=1", "Wrong token."),
        (True, "csrf=1", NO_COOKIE),
        (True, "session=1", "Wrong token."),
    ],
    ids=["no CSRF cookie", "CSRF cookie", "no session cookie", "session cookie"],
)
def test_csrf_failure_explains_missing_cookie(uses_sessions, cookie, expected):
    request = RequestFactory().post("/", headers={"Cookie": cookie})
    with override_settings(
        CSRF_USE_SESSIONS=uses_sessions, CSRF_COOKIE_NAME="csrf", SESSION_COOKIE_NAME="session"
    ):
        assert expected in form_refused(request, "Wrong token.").content.decode()
