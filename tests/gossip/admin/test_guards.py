"""The admin's login limit and cross-origin checks.

The tests use both a path that the router recognizes as an admin path, and one that it doesn't.
"""

import asyncio
import threading

import httpx2
import pytest
from django.conf.urls.i18n import i18n_patterns
from django.contrib import admin
from django.contrib.auth.backends import BaseBackend
from django.contrib.auth.models import User
from django.db.backends.signals import connection_created
from django.test import override_settings
from django.urls import path
from django.utils import translation

from gossip.admin.login_limit import MAX_ATTEMPTS, LoginLimit
from gossip.api.handler import ApiHandler
from gossip.project.routers import long_path
from gossip.urls import admin_urls
from tests.support.waiting import DEADLINE, until

pytestmark = [pytest.mark.slow, pytest.mark.django_db(transaction=True)]
both_paths = pytest.mark.parametrize("root", ["/admin/", "/de/admin/"])

with override_settings(USE_I18N=True):
    urlpatterns = [
        *i18n_patterns(*admin_urls("admin"), prefix_default_language=False),
        path("own/", admin.AdminSite(name="own").urls),
    ]

SCRIPT = {"Sec-Fetch-Site": "same-site", "Sec-Fetch-Mode": "no-cors", "Sec-Fetch-Dest": "script"}
LINK = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "document"}


class SlowBackend(BaseBackend):
    """Rejects every password, but not before the test sets `finish`."""

    checked: list[str]
    finish: threading.Event

    def authenticate(self, request, username, password):
        self.checked.append(password)
        assert self.finish.wait(DEADLINE)


@pytest.fixture(autouse=True)
def _close_request_connections():
    """Close the database connections that other threads opened during the test.

    Django closes a connection after each request, unless the database is in memory, as in tests.
    The async ORM methods also open a connection, in a thread that all tests share. If that one
    stayed open, `close_old_connections()` would fail in later tests that have no database access.
    """
    opened = []

    def record(connection, **_):
        if threading.current_thread() is not threading.main_thread():
            opened.append(connection)

    connection_created.connect(record)
    yield
    connection_created.disconnect(record)
    for wrapper in opened:
        # Django's own `close()` does nothing for a database in memory.
        wrapper.connection.close()
        wrapper.connection = None


@pytest.fixture
def web(settings, monkeypatch):
    """A client of a project whose admin is also available below a language prefix."""
    settings.ROOT_URLCONF = __name__
    settings.USE_I18N, settings.LANGUAGE_CODE = True, "en"
    # Django reads `USE_I18N` only once, and caches the translation functions in this object.
    monkeypatch.setattr(translation, "_trans", type(translation._trans)())
    settings.MIDDLEWARE = [*settings.MIDDLEWARE, "django.middleware.locale.LocaleMiddleware"]
    # `admin.site` is a lazy proxy. Undoing a patch of the proxy would delete the real attribute.
    monkeypatch.setattr(admin.site.get_urls.__self__, "login_limit", LoginLimit())
    application = long_path(ApiHandler())

    async def serve(*arguments):
        # As in a server, each request gets its own task and starts in the default language.
        with translation.override("en"):
            await asyncio.create_task(application(*arguments))

    headers = {"Cookie": f"{settings.CSRF_COOKIE_NAME}={'a' * 32}", "X-CSRFToken": "a" * 32}
    return httpx2.AsyncClient(
        transport=httpx2.ASGITransport(serve),
        base_url="http://localhost",
        headers=headers,
    )


async def log_in(web, root, password="wrong", **options):
    form = {"username": "admin", "password": password}
    return (await web.post(f"{root}login/", data=form, **options)).status_code


async def test_simultaneous_logins_cannot_exceed_limit(web, settings, monkeypatch):
    settings.AUTHENTICATION_BACKENDS = [f"{__name__}.SlowBackend"]
    monkeypatch.setattr(SlowBackend, "checked", [], raising=False)
    monkeypatch.setattr(SlowBackend, "finish", threading.Event(), raising=False)
    logins = [asyncio.create_task(log_in(web, "/de/admin/")) for _ in range(2 * MAX_ATTEMPTS)]
    await until(
        lambda: len(SlowBackend.checked) + sum(login.done() for login in logins) >= len(logins)
    )
    SlowBackend.finish.set()
    assert sorted(await asyncio.gather(*logins)) == [200] * MAX_ATTEMPTS + [429] * MAX_ATTEMPTS
    assert len(SlowBackend.checked) == MAX_ATTEMPTS


@both_paths
async def test_failed_login_counts_once_and_successful_login_does_not_count(web, root):
    await User.objects.acreate_superuser("admin", password="correct")
    assert {await log_in(web, root) for _ in range(MAX_ATTEMPTS - 1)} == {200}
    assert await log_in(web, root, "correct") == 302
    assert [await log_in(web, root), await log_in(web, root, "correct")] == [200, 429]


@both_paths
async def test_login_limit_counts_each_client_behind_local_proxy_separately(web, root):
    guesser, other = ({"X-Forwarded-For": address} for address in ("192.0.2.1", "192.0.2.2"))
    for _ in range(MAX_ATTEMPTS):
        assert await log_in(web, root, headers=guesser) == 200
    for each in ("/admin/", "/de/admin/"):
        assert await log_in(web, each, headers=guesser) == 429
        assert await log_in(web, each, headers=other) == 200


@pytest.mark.parametrize("root", ["/admin/", "/de/admin/", "/own/"])
async def test_admin_allows_cross_origin_links_but_rejects_cross_origin_script_tags(web, root):
    for page in ("login/", "", "gossip/entryrow/", "gossip/peerrow/", "auth/user/", "missing/"):
        refused = await web.get(root + page, headers=SCRIPT)
        assert refused.status_code == 403
        assert "can't use the admin" in refused.text
        linked = await web.get(root + page, headers=LINK)
        assert linked.status_code == (200 if page == "login/" else 302)
        for response in (refused, linked):
            assert response.headers["Cross-Origin-Resource-Policy"] == "same-origin"
            assert response.headers["X-Frame-Options"] == "DENY"


@both_paths
async def test_admin_follows_x_frame_options_setting(web, root, settings):
    settings.X_FRAME_OPTIONS = "SAMEORIGIN"
    assert (await web.get(f"{root}login/")).headers["X-Frame-Options"] == "SAMEORIGIN"


async def test_login_limit_response_shows_forwarded_address_as_plain_text(web):
    headers = {"X-Forwarded-For": "<b>client</b>"}
    for _ in range(MAX_ATTEMPTS):
        await log_in(web, "/admin/", headers=headers)
    refused = await web.post("/admin/login/", headers=headers)
    assert "Too many failed logins from <b>client</b>" in refused.text
    assert refused.headers["Content-Type"] == "text/plain; charset=utf-8"
