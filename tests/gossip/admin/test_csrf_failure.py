"""The page for a failed CSRF check blames a missing cookie only if the browser sent none."""

import pytest
from django.test import RequestFactory, override_settings

from gossip.admin.auth import NO_COOKIE, form_refused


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
