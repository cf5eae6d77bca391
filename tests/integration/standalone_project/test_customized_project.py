"""Tests that the standalone node's project can be customized like any Django project."""

import itertools
import re
import shlex
import socket
import sys
from contextlib import ExitStack, closing

import httpx2
import pytest
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

from gossip.api.parsers import MAX_BODY
from tests.integration.standalone_project.customized_project import (
    APP,
    BEARER,
    CLOSED,
    DATA,
    SETTINGS,
    TOKEN,
    URLS,
    USER,
    serving,
    statuses,
)
from tests.support.clients.admin_browser import NAME, PASSWORD, Browser
from tests.support.docs.manual import commands, fenced_blocks, text_of
from tests.support.nodes.cluster import Cluster, with_key
from tests.support.nodes.node_process import Launch, started
from tests.support.sites.temporary_projects import Checkout
from tests.support.waiting import eventually

GATE = "MIDDLEWARE.insert(0, 'shop.views.gate')"
PAGE = "docs/django/extend.md"
SHOP_TESTS = """
from django.contrib.auth.models import User
from django.test import TestCase

from gossip import services


class OrderTests(TestCase):
    def test_only_an_open_shop_takes_orders(self):
        self.client.force_login(User.objects.create_user("customer"))
        self.assertEqual(self.client.post("/orders", {"item": "tea"}).status_code, 409)
        services.set("shop/open", True)
        self.assertEqual(self.client.post("/orders", {"item": "tea"}).status_code, 201)
"""
WRITE = {"key": "colour", "value": "blue"}

everywhere = pytest.mark.parametrize(
    ("launch", "prefix"),
    [
        (Launch.DAPHNE, ""),
        (Launch.RUNGOSSIP, "/node1"),
        pytest.param(Launch.DAPHNE, "/node1", marks=pytest.mark.full),
        pytest.param(Launch.RUNGOSSIP, "", marks=pytest.mark.full),
    ],
)
both_servers = pytest.mark.parametrize("launch", [Launch.DAPHNE, Launch.RUNGOSSIP])


def websocket(web, path, **options):
    return connect(
        f"ws{str(web.base_url).removeprefix('http').rstrip('/')}{path}", proxy=None, **options
    )


@everywhere
def test_custom_views_and_consumers_are_served(tmp_path, launch, prefix):
    variables = with_key(tmp_path) | USER | {"GOSSIP_API_TOKENS": TOKEN}
    with serving(tmp_path, "", launch, prefix, **variables) as web:
        assert web.post("/gossip/data", json=WRITE, headers=BEARER).status_code == 201
        page = web.get("/page", follow_redirects=True)
        assert f"{prefix}/page/ {prefix}/admin/ 1 AnonymousUser UTC" in page.text
        assert "X-Frame-Options" in page.headers
        assert "Cross-Origin-Resource-Policy" not in page.headers
        assert web.post("/page/").status_code == 403
        form = {"csrfmiddlewaretoken": re.search(r'value="(\w+)"', page.text)[1]}
        assert web.post("/page/", data=form).status_code == 200
        assert web.get("/later").text == web.get("/gossip/data/mine").text == "later blue"
        assert web.get("/gossip/data/colour", headers=BEARER).json()["data"] == "blue"
        assert web.get("/static/shop.css").status_code == 200
        assert web.get("/nowhere").json()["success"] is False
        assert web.get("/fault").json()["success"] is False
        # The response must not include Django's own message, which reveals a path on the server.
        assert web.get("/document").json()["message"] == "Bad request"
        # This exceeds the frame limit for unauthenticated peers, which must not apply to the
        # project's own consumers.
        with websocket(web, "/length") as link:
            link.send("x" * 100_000)
            assert link.recv(30) == "100000"
        with pytest.raises(InvalidStatus, match="403"), websocket(web, "/nowhere"):
            pass


@everywhere
def test_custom_middleware_applies_to_every_request(tmp_path, launch, prefix):
    with serving(tmp_path, GATE, launch, prefix, GOSSIP_API_TOKENS=TOKEN) as web:
        assert statuses(web, [*DATA, "/healthz", "/admin/", "/later", "/nowhere"]) == {418}
        for headers in ({}, BEARER):
            assert web.post("/gossip/data", json=WRITE, headers=headers).status_code == 418
        web.headers["X-Gate"] = "open"
        assert web.post("/gossip/data", json=WRITE).status_code == 401
        with web.stream("GET", "/gossip/events", headers=BEARER) as stream:
            written = web.post("/gossip/data", json=WRITE, headers=BEARER)
            assert any("blue" in line for line in stream.iter_lines())
        assert written.status_code == 201
        assert int(written.headers["X-Size"]) == len(written.request.content)
        assert statuses(web, DATA, headers=BEARER) == {200}
        assert web.post("/").status_code == 405


@both_servers
def test_custom_middleware_does_not_bypass_access_control_or_host_check_or_size_limit(
    tmp_path, launch
):
    page = "https://page.example"
    variables = {"GOSSIP_HTTP_ACCESS": "local", "GOSSIP_CORS_ORIGINS": page}
    with serving(tmp_path, GATE, launch, **variables) as web:
        remote, foreign = {"X-Forwarded-For": "192.0.2.1"}, {"Host": "other.example"}
        assert statuses(web, [*DATA, "/later", "/admin/"], headers=remote) == {403}
        assert statuses(web, ["/healthz"], headers=remote) == {418}
        assert statuses(web, ["/gossip/data", "/later", "/admin/"], headers=foreign) == {400}
        with pytest.raises(InvalidStatus), websocket(web, "/length", additional_headers=remote):
            pass
        ours = socket.create_connection(("127.0.0.1", web.node.port))
        with ours, pytest.raises(InvalidStatus), connect("ws://other.example/length", sock=ours):
            pass
        web.headers.update({"X-Gate": "open", "Origin": page, "Content-Type": "application/json"})
        refused = web.put("/gossip/data/k", content=b"1".ljust(MAX_BODY + 1))
        assert refused.status_code == 413
        assert refused.headers["Access-Control-Allow-Origin"] == page
        assert web.put("/gossip/data/k", content=b"1".ljust(MAX_BODY)).status_code == 201
        batch = b'{"writes":[{"key":"k","value":2}]}'.ljust(2 * MAX_BODY)
        written = web.post("/gossip/batch", content=batch)
        assert written.is_success
        assert written.headers["Access-Control-Allow-Origin"] == page
        assert web.post("/size", content=b"x" * 3_000_000).status_code == 413
        own = web.post("/size", content=b"x" * 2_000_000)
        assert own.text == "2000000"
        assert "Access-Control-Allow-Origin" not in own.headers


def test_stalled_anonymous_uploads_do_not_block_writes_with_token(tmp_path):
    head = b"POST /gossip/batch HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n"
    body = b'{"writes":[{"key":"k","value":2}]}'.ljust(1_000_000)
    with serving(tmp_path, GATE, GOSSIP_API_TOKENS=TOKEN) as web, ExitStack() as strangers:
        web.headers.update({"X-Gate": "open", "Content-Type": "application/json"})

        def is_full():
            stranger = socket.create_connection(("127.0.0.1", web.node.port))
            strangers.enter_context(stranger).sendall(head + body[:-1])
            return web.post("/gossip/batch", content=body).status_code == 503

        eventually(is_full)
        assert web.post("/gossip/batch", content=body, headers=BEARER).is_success


@both_servers
@pytest.mark.parametrize("limit", [1_000, 20_000_000, None])
def test_request_size_limit_follows_data_upload_max_memory_size(tmp_path, launch, limit):
    with serving(tmp_path, f"DATA_UPLOAD_MAX_MEMORY_SIZE = {limit}", launch) as web:
        size = limit or 10_000_000
        assert web.post("/size", content=b"x" * size).text == str(size)
        assert limit is None or web.post("/size", content=b"x" * (size + 1)).status_code == 413
        too_large = b"1" * (min(size, MAX_BODY) + 1)
        assert web.put("/v1/kv/k", content=too_large).status_code == 413


@everywhere
def test_drf_permission_class_protects_all_data_endpoints(tmp_path, launch, prefix):
    basic = "['rest_framework.authentication.BasicAuthentication']"
    settings = f"{CLOSED}\nREST_FRAMEWORK['DEFAULT_AUTHENTICATION_CLASSES'] = {basic}"
    with serving(tmp_path, settings, launch, prefix, **USER) as web:
        assert statuses(web, [*DATA, "/gossip/events"]) == {401}
        assert statuses(web, DATA, auth=(NAME, "wrong")) == {401}
        assert web.put("/v1/kv/colour", content=b"1").status_code == 401
        refused = web.post("/gossip/data", json=WRITE)
        assert refused.headers["WWW-Authenticate"] == 'Basic realm="api"'
        assert refused.json()["success"] is False
        assert statuses(web, ["/healthz", "/readyz", "/health"]) == {200}
        web.auth = NAME, PASSWORD
        assert web.post("/gossip/data", json=WRITE).status_code == 201
        assert statuses(web, DATA) == {200}
        # Streams must not keep database connections open. Otherwise, many watchers would exhaust
        # the connections of a database server.
        before = sum("sqlite3" in name for name in web.node.open_files())
        with ExitStack() as streams:
            for _ in range(8):
                streams.enter_context(web.stream("GET", "/gossip/events"))
            assert sum("sqlite3" in name for name in web.node.open_files()) < before + 8


def test_admin_session_satisfies_permission_class_but_node_still_needs_token(tmp_path):
    variables = USER | {"GOSSIP_API_TOKENS": TOKEN}
    with serving(tmp_path, CLOSED, **variables) as web, closing(Browser(web.node)) as browser:
        assert web.post("/gossip/data", json=WRITE, headers=BEARER).status_code == 403
        browser.log_in()
        web.cookies.update(browser._http.cookies)
        assert NAME in web.get("/page/").text
        assert statuses(web, ["/", "/gossip/data"]) == {401}
        assert statuses(web, ["/", "/gossip/data"], headers=BEARER) == {200}
        assert web.post("/gossip/data", json=WRITE).status_code == 401
        assert web.post("/gossip/data", json=WRITE, headers=BEARER).status_code == 201


def test_nodes_replicate_when_http_api_requires_authentication(tmp_path):
    with serving(tmp_path / "a", CLOSED, **USER) as first:
        joins = {"GOSSIP_BOOTSTRAP_PEERS": first.node.url}
        with serving(tmp_path / "b", CLOSED, Launch.DAPHNE, **USER, **joins) as second:
            first.auth = second.auth = NAME, PASSWORD
            assert first.post("/gossip/data", json=WRITE).status_code == 201
            eventually(lambda: second.get("/gossip/data/colour").json().get("data") == "blue")


def test_drf_throttle_returns_429_with_retry_after(tmp_path):
    settings = """REST_FRAMEWORK = {
        "DEFAULT_THROTTLE_CLASSES": ["rest_framework.throttling.AnonRateThrottle"],
        "DEFAULT_THROTTLE_RATES": {"anon": "3/day"},
    }"""
    with serving(tmp_path, settings) as web:
        answers = [web.get("/gossip/stats") for _ in range(4)]
        assert [each.status_code for each in answers] == [200, 200, 200, 429]
        assert int(answers[-1].headers["Retry-After"]) > 80_000
        assert web.get("/readyz").is_success


@everywhere
def test_secure_ssl_redirect_applies_to_api(tmp_path, launch, prefix):
    settings = """
SECURE_SSL_REDIRECT, SECURE_REDIRECT_EXEMPT = True, ["readyz$"]
SECURE_PROXY_SSL_HEADER = "HTTP_X_FORWARDED_PROTO", "https"
"""
    with serving(tmp_path, settings, launch, prefix, GOSSIP_API_TOKENS=TOKEN) as web:
        web.headers.update(BEARER)
        moved = web.get("/gossip/data").headers["Location"]
        assert moved == f"https://localhost:{web.node.port}{prefix}/gossip/data"
        assert web.get("/gossip/data", headers={"X-Forwarded-Proto": "https"}).is_success


def test_login_required_works_on_wrapped_gossip_view(tmp_path):
    wrapped = """
from django.contrib.auth.decorators import login_required
from django.urls import resolve
urlpatterns.insert(0, path("metrics", login_required(resolve("/metrics", "gossip.urls").func)))
"""
    with Checkout(tmp_path, {URLS: wrapped}) as node:
        assert node.client.get("/metrics").status == 302


@both_servers
def test_standard_django_settings_take_effect(tmp_path, launch):
    settings = """
DEBUG, ALLOWED_HOSTS, TIME_ZONE = True, ["localhost", "127.0.0.1", ".shop.example"], "Asia/Tokyo"
SESSION_COOKIE_NAME = "mine"
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"file": {"class": "logging.FileHandler", "filename": "mine.log"}},
    "root": {"handlers": ["file"]},
    "loggers": {"django.request": {"level": "WARNING"}},
}
"""
    variables = USER | {"GOSSIP_API_TOKENS": TOKEN}
    with serving(tmp_path, settings, launch, **variables) as web:
        for path in ("/gossip/data", "/later"):
            assert web.get(path, headers=BEARER | {"Host": "www.shop.example"}).is_success
            refused = web.get(path, headers={"Host": "192.0.2.1"})
            assert refused.json()["message"].endswith("isn't in ALLOWED_HOSTS")
        fault = web.get("/fault").text
        assert "ZeroDivisionError" in fault
        assert TOKEN not in fault
        assert PASSWORD not in fault
        assert web.get("/static/shop.css").is_success
        # Replace the file by renaming, as an editor does, because the server may still be reading
        # the old file.
        web.node.add({"new.css": "a {} b {}"})
        (tmp_path / "new.css").rename(tmp_path / "shop/static/shop.css")
        assert "b {}" in web.get("/static/shop.css").text
        web.post("/gossip/data", json=WRITE, headers=BEARER)
        with closing(Browser(web.node)) as browser:
            assert "mine" in browser.log_in().history[0].cookies
            assert "JST" in browser.get("/page/")
            assert "JST" in browser.get("/admin/gossip/entryrow/")
        web.get("/nowhere")
        logged = (tmp_path / "mine.log").read_text()
        assert "event=listening" in logged
        assert "Not Found: /nowhere" in logged
        assert "event=listening" not in web.node.output.read_text()


@pytest.mark.parametrize(
    ("edit", "advice"),
    [
        ("", None),
        ("CACHES = {'default': CACHES['default']}", None),
        ("CACHES['node'] = CACHES['default']", "GOSSIP_REDIS_URL"),
        (
            "CHANNEL_LAYERS['default']['BACKEND'] = 'channels_redis.core.RedisChannelLayer'",
            "GOSSIP_REDIS_URL",
        ),
        (
            "MIDDLEWARE += ['django.contrib.auth.middleware.LoginRequiredMiddleware']",
            "DEFAULT_PERMISSION_CLASSES",
        ),
        (CLOSED, None),
        (
            CLOSED.replace("IsAuthenticated", "DjangoModelPermissionsOrAnonReadOnly"),
            "Remove that class from DEFAULT_PERMISSION_CLASSES",
        ),
    ],
)
def test_system_check_warns_about_ineffective_settings(tmp_path, edit, advice):
    output = Checkout(tmp_path, {SETTINGS: edit}).manage("check")
    assert output.count("gossip.W010") == bool(advice)
    assert (advice or "no issues") in output


def test_system_check_lists_views_shadowed_by_gossip_urls(tmp_path):
    urls = """
from shop.views import later
mine = [path("", later), path("v1/", include([path("orders/<int:id>", later)])), path("v2", later)]
urlpatterns = [path("help", later), *urlpatterns, path("", include(mine))]
"""
    output = Checkout(tmp_path, APP | {URLS: urls}).manage("check")
    assert sorted(re.findall(r"Your view at (\S+)", output)) == ["/", "/v1/orders/<int:id>"]


def test_allowed_hosts_applies_to_both_host_and_x_forwarded_host(tmp_path):
    settings = "USE_X_FORWARDED_HOST, ALLOWED_HOSTS = True, ['shop.example']"
    with serving(tmp_path, settings, GOSSIP_API_TOKENS=TOKEN) as web:
        web.headers.update(BEARER)
        for host, forwarded, status in [
            ("localhost", "shop.example", 200),
            ("shop.example", "other.example", 400),
            ("other.example", "shop.example", 400),
        ]:
            headers = {"Host": host, "X-Forwarded-Host": forwarded}
            assert statuses(web, ["/gossip/data", "/later"], headers=headers) == {status}
            with (
                socket.create_connection(("127.0.0.1", web.node.port)) as ours,
                pytest.raises(InvalidStatus) if status == 400 else ExitStack(),
            ):
                proxy = {"X-Forwarded-Host": forwarded}
                with connect(f"ws://{host}/length", sock=ours, additional_headers=proxy):
                    pass


@both_servers
def test_ineffective_setting_warning_is_logged_at_server_start(tmp_path, launch):
    edit = {SETTINGS: "CACHES['node'] = CACHES['default']"}
    with Checkout(tmp_path, edit, launch=launch) as node:
        assert node.output.read_text().count("Set GOSSIP_REDIS_URL") == 1


def test_system_check_reports_error_in_custom_model_admin(tmp_path):
    mistake = """
from django.contrib import admin
from django.contrib.auth.models import Group
admin.site.unregister(Group)
admin.site.register(Group, list_display=["missing"])
"""
    checkout = Checkout(tmp_path, APP | {"shop/admin.py": mistake})
    assert "admin.E108" in checkout.manage("check", "--tag", "admin", status=1)


def test_admin_can_be_mounted_at_custom_url(tmp_path):
    urls = 'from django.contrib import admin\nurlpatterns[1:] = [path("back/", admin.site.urls)]'
    with Checkout(tmp_path, {URLS: urls}, **USER) as node, closing(Browser(node)) as browser:
        index = browser.post("/back/login/?next=/back/", username=NAME, password=PASSWORD)
        assert {"Entries", "Members", "Users"} <= set(re.findall(r">(\w+)</a>", index.text))
        assert index.headers["Cross-Origin-Resource-Policy"] == "same-origin"
        assert node.client.get("/admin/").status == 404


@both_servers
def test_admin_is_imported_lazily_on_first_admin_request(tmp_path, launch):
    spy = """
import sys
sys.addaudithook(lambda event, args: event == "import" and print("loads", args[0], flush=True))
"""
    with Checkout(tmp_path, {SETTINGS: spy}, launch=launch) as node:
        node.client.set("colour", "blue")
        assert node.client.get("/nowhere").status == 404
        # This header would appear only if the request had gone through Django's own handler.
        assert "Referrer-Policy" not in node.client.read("colour").headers
        assert "loads gossip.admin.members" not in node.output.read_text()
        moved = node.client.get("/admin")
        assert (moved.status, moved.headers["Cross-Origin-Resource-Policy"]) == (302, "same-origin")
        with socket.create_connection(("127.0.0.1", node.port)) as without_host:
            without_host.sendall(b"GET /admin/login/ HTTP/1.0\r\n\r\n")
            assert b" 200 " in without_host.recv(20)
        assert "loads gossip.admin.members" in node.output.read_text()


class Runserver(Checkout):
    def command(self):
        return [sys.executable, "manage.py", "runserver"]

    def edit_until(self, name, text, condition):
        """Write a file, and keep touching it until `condition` is met.

        The autoreloader detects only changes made after it first sees a file, so it can miss one
        write.
        """
        (file := self.cwd / name).write_text(text)

        def noticed():
            if not (seen := condition()):
                file.touch()
            return seen

        eventually(noticed, pause=3)


def test_runserver_reload_leaves_cluster_cleanly_and_recovers_from_import_error(tmp_path):
    with Cluster(tmp_path, 1) as peers:
        [peer] = peers
        node = Runserver(tmp_path / "project", APP, GOSSIP_BOOTSTRAP_PEERS=peer.url)
        node.add({"shop/models.py": ""})
        with node:
            node.client.set("colour", "blue")
            eventually(lambda: list(peer.client.statuses().values()) == ["active"])
            node.edit_until("shop/models.py", "import absent", lambda: "'absent'" in node.tail())
            assert "event=peer_left" in peer.output.read_text()
            node.edit_until("shop/models.py", "", node.client.is_ready)
            eventually(lambda: node.client.is_ready() and node.client.data() == {"colour": "blue"})
            assert node.stop() == 0
        assert "peer_suspected" not in peer.output.read_text()


@pytest.mark.parametrize(
    "fault", [{"shop/models.py": "import absent"}, {SETTINGS: "INSTALLED_APPS += ['absent']"}]
)
def test_runserver_prints_import_error_at_startup(tmp_path, fault):
    node = Runserver(tmp_path, APP | fault)
    last = "ModuleNotFoundError: No module named 'absent'\n"
    assert node.manage("runserver", "--noreload", status=1).endswith(last)
    with started(node):
        eventually(lambda: node.tail().endswith(last))
        assert node.is_running


def test_steps_in_extend_guide_work(tmp_path):
    node = Runserver(tmp_path)
    # Make importing pytest fail, because a reader's installation doesn't include it.
    node.add({"pytest.py": "raise ImportError"})
    (tmp_path / "gossip").symlink_to(node.settings["PYTHONPATH"] + "/gossip")
    steps = fenced_blocks(text_of(PAGE))
    typed = iter(commands(PAGE))
    with ExitStack() as running:
        for kind, text in steps:
            if kind == "python":
                node.add({text.splitlines()[0].removeprefix("# "): text})
                if node.is_running:
                    node.stop()
                    node.bring_up()
            for _ in range(text.count("$ ")):
                _type(node, next(typed), running)
        node.add({"shop/tests.py": SHOP_TESTS})
        assert "Ran 1 test" in node.manage("test")

        # The guide's last step restarts the server with a token.
        node.stop()
        node.bring_up()
        with httpx2.Client(base_url=f"http://localhost:{node.port}", trust_env=False) as web:
            assert web.get("/gossip/data").status_code == 401
            assert web.get("/gossip/data", headers=BEARER).status_code == 200
            assert web.post("/orders", data={"item": "tea"}, headers=BEARER).status_code == 403


def _type(node, command, running):
    text = re.sub(r"\$\(.*\)|\$GOSSIP_API_TOKENS", TOKEN, command.text)
    words = shlex.split(text.replace("8000", str(node.port)))
    if words[0] == "export":
        node.settings |= dict(word.split("=") for word in words[1:])
    elif words[-1] == "runserver":
        running.enter_context(node)
    elif words[0] == "python":
        assert "warning" not in node.manage(*words[2:]).lower()
    else:
        assert command.shows(_curl(words[1:]))


def _curl(words):
    """Emulate a curl command from the manual with httpx2, so that `make test` doesn't need curl."""
    options = {word: after for word, after in itertools.pairwise(words) if word[0] == "-"}
    [url] = [word for word in words if word.startswith("http")]
    header = options.get("-H", "Content-Type: application/x-www-form-urlencoded").split(": ")
    method = options.get("-X", "POST" if "-d" in options else "GET")
    return httpx2.request(
        method, url, content=options.get("-d"), headers=[header], trust_env=False
    ).text
