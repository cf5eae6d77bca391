"""Tests the node's views behind a project's own middleware and REST framework policies.

This covers API tokens, caching and resource use.
"""

import hashlib
import socket
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.integration.standalone_project.customized_project import (
    BEARER,
    CLOSED,
    DATA,
    TOKEN,
    USER,
    serving,
    statuses,
)
from tests.support.clients.admin_browser import Browser
from tests.support.waiting import eventually

JWT = "rest_framework_simplejwt.authentication.JWTAuthentication"
BASIC = "rest_framework.authentication.BasicAuthentication"
SESSION = "rest_framework.authentication.SessionAuthentication"
NODE_TOKEN = "gossip.api.authentication.NodeToken"
KEY = "/gossip/data/colour"
LAST_SEEN = """
def last_seen(inner):
    def middleware(request):
        response = inner(request)
        if request.user.is_authenticated:
            request.user.save()
        return response
    return middleware
MIDDLEWARE += ["gossipnode.settings.last_seen"]
"""


def authenticated_by(*classes):
    return f"\nREST_FRAMEWORK['DEFAULT_AUTHENTICATION_CLASSES'] = {classes}\n"


def log_in(web):
    """Give the client the cookies of a logged-in administrator."""
    with closing(Browser(web.node)) as browser:
        browser.log_in()
        web.cookies.update(browser._http.cookies)


def threads(node):
    return len(list(Path(f"/proc/{node.pid}/task").iterdir()))


def test_api_token_works_alongside_project_drf_authentication_and_throttling(tmp_path):
    settings = """
class Gate:
    def authenticate(self, request):
        from rest_framework.exceptions import AuthenticationFailed
        if "X-Closed" in request.headers:
            raise AuthenticationFailed
REST_FRAMEWORK["DEFAULT_THROTTLE_CLASSES"] = ["rest_framework.throttling.AnonRateThrottle"]
REST_FRAMEWORK["DEFAULT_THROTTLE_RATES"] = {"anon": "2/day"}
""" + authenticated_by(JWT, BASIC, "gossipnode.settings.Gate")
    with serving(tmp_path, settings, GOSSIP_API_TOKENS=TOKEN) as web:
        assert "event=long_path because=REST_FRAMEWORK" in web.node.output.read_text()
        assert web.put(KEY, json=1, headers=BEARER).status_code == 201
        assert web.get(KEY, auth=("anybody", TOKEN)).status_code == 200
        assert web.get(KEY, headers={"Authorization": "Bearer other"}).status_code == 401
        assert web.get(KEY, headers=BEARER | {"X-Closed": "1"}).status_code == 401
        assert web.get(KEY, headers=BEARER).status_code == 429


@pytest.mark.parametrize("reads", ["open", "token"])
def test_api_token_satisfies_drf_permission_class_only_for_keys_it_may_access(tmp_path, reads):
    digest = hashlib.sha256(b"scoped").hexdigest()
    (file := tmp_path / "tokens.toml").touch(0o600)
    file.write_text(f'[shop]\nsha256 = "{digest}"\nread = ["shop"]\nwrite = ["shop"]')
    variables = {"GOSSIP_TOKENS_FILE": str(file), "GOSSIP_READ_ACCESS": reads}
    settings = CLOSED + authenticated_by(JWT, NODE_TOKEN) + LAST_SEEN
    with serving(tmp_path, settings, GOSSIP_API_TOKENS=TOKEN, **variables) as web:
        assert web.put(KEY, json=1, headers=BEARER).status_code == 201
        assert (statuses(web, DATA), statuses(web, DATA, headers=BEARER)) == ({401}, {200})
        assert web.get("/v1/kv/colour", headers={"X-Consul-Token": TOKEN}).is_success
        assert web.get("/admin/", headers=BEARER).status_code == 302
        web.headers["Authorization"] = "Bearer scoped"
        assert web.put("/gossip/data/shop", json=1).status_code == 201
        seen = [web.get(path).status_code for path in ("/gossip/data/shop", KEY)]
        assert seen == ([200, 403] if reads == "token" else [401, 401])


def test_cache_middleware_does_not_store_token_protected_responses(tmp_path):
    settings = """
MIDDLEWARE.insert(0, "django.middleware.cache.UpdateCacheMiddleware")
MIDDLEWARE.append("django.middleware.cache.FetchFromCacheMiddleware")
"""
    with serving(tmp_path, settings, GOSSIP_API_TOKENS=TOKEN, GOSSIP_READ_ACCESS="token") as web:
        web.put(KEY, json=1, headers=BEARER)
        for path in (KEY, "/gossip/data", "/gossip/state", "/v1/kv/colour", "/metrics", "/"):
            answers = web.get(path, headers=BEARER), web.get(path)
            assert [each.status_code for each in answers] == [200, 401]
            assert all("private" in each.headers["Cache-Control"] for each in answers)


def test_security_header_settings_apply_without_costing_a_thread_per_event_stream(tmp_path):
    settings = """
SECURE_PROXY_SSL_HEADER, SECURE_HSTS_SECONDS = ("HTTP_X_FORWARDED_PROTO", "https"), 60
X_FRAME_OPTIONS = "SAMEORIGIN"
"""
    with serving(tmp_path, settings) as web, ExitStack() as streams:
        headers = web.get("/healthz", headers={"X-Forwarded-Proto": "https"}).headers
        assert headers["Strict-Transport-Security"] == "max-age=60"
        assert headers["X-Frame-Options"] == "SAMEORIGIN"
        for _ in range(30):
            streams.enter_context(web.stream("GET", "/gossip/events"))
        assert threads(web.node) < 30


def test_long_polls_and_streams_hold_no_request_slot_or_database_connection(tmp_path):
    settings = """
USED = []
def looks_up(inner):
    from django.contrib.auth.models import User
    from django.db import connections
    def middleware(request):
        connected = sum(each.connection is not None for each in USED)
        USED.append(connections["default"])
        User.objects.exists()
        response = inner(request)
        User.objects.exists()
        response["X-Connected"] = connected
        return response
    return middleware
MIDDLEWARE += ["gossipnode.settings.looks_up"]
"""
    with serving(tmp_path, settings) as web, ExitStack() as held:
        web.put(KEY, json=1)
        index, waiting = web.get("/v1/kv/colour").headers["X-Consul-Index"], []
        for path in ["/gossip/events", f"/v1/kv/colour?index={index}"] * 20:
            link = held.enter_context(socket.create_connection(("127.0.0.1", web.node.port), 30))
            link.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            waiting.append(link)
        eventually(lambda: threads(web.node) > 40 and web.get(KEY).headers["X-Connected"] == "0")
        assert web.put(KEY, json=2).is_success
        assert {link.recv(12) for link in waiting} == {b"HTTP/1.1 200"}


def test_large_request_body_is_not_held_in_memory(tmp_path):
    def peak():
        status = Path(f"/proc/{web.node.pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) * 1_024

    with serving(tmp_path, "DATA_UPLOAD_MAX_MEMORY_SIZE = 100_000_000") as web:
        web.get("/later")
        before = peak()
        assert web.request("GET", "/later", content=iter([b"x" * 1_000_000] * 80)).is_success
        assert peak() - before < 40_000_000


def test_logged_in_admin_writes_with_token_and_without_csrf_token(tmp_path):
    settings = """
REST_FRAMEWORK["DEFAULT_PERMISSION_CLASSES"] = ["rest_framework.permissions.IsAdminUser"]
""" + authenticated_by(SESSION, NODE_TOKEN)
    with serving(tmp_path, settings, GOSSIP_API_TOKENS=TOKEN, **USER) as web:
        log_in(web)
        own_page = {"Origin": f"http://localhost:{web.node.port}", "Sec-Fetch-Site": "same-origin"}
        other_page = {"Origin": "https://other.example", "Sec-Fetch-Site": "cross-site"}
        assert web.put(KEY, json=1, headers=own_page | BEARER).status_code == 201
        assert web.put(KEY, json=2, headers=other_page | BEARER).status_code == 403
        # Browsers send cookies and Basic credentials automatically, so neither may be enough to
        # authorize a write.
        assert web.put(KEY, json=3, headers=own_page).status_code == 401
        assert web.put(KEY, json=4, headers=own_page, auth=("", TOKEN)).status_code == 401
        assert web.get(KEY, headers=BEARER).json()["data"] == 1


def test_session_write_to_node_without_tokens_requires_csrf_token(tmp_path):
    with serving(tmp_path, CLOSED, **USER) as web:
        log_in(web)
        assert "CSRF" in web.put(KEY, json=1, headers=BEARER).json()["message"]
        csrf = {"X-CSRFToken": web.cookies[f"gossip_csrf_{web.node.port}"]}
        # The CSRF check parses a form body to look for its token. The view must still be able to
        # read that body afterwards.
        form = csrf | {"Content-Type": "application/x-www-form-urlencoded"}
        assert web.put("/v1/kv/k", content=b"a=b", headers=form).is_success
        assert web.get("/v1/kv/k?raw").text == "a=b"
