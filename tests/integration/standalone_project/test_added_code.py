"""Code that a user adds to the standalone project behaves as in any Django project.

This covers background jobs, logging, static files and the admin.
"""

import re
from contextlib import contextmanager

import httpx2
import pytest
from websockets.sync.client import connect

from tests.support.nodes.node_process import Launch, started
from tests.support.sites.temporary_projects import Checkout
from tests.support.waiting import eventually

SETTINGS, URLS, ROUTING = (f"gossipnode/{name}.py" for name in ("settings", "urls", "routing"))
NAME, PASSWORD = "keeper@example.org", "of a test"
USER = {"DJANGO_SUPERUSER_USERNAME": NAME, "DJANGO_SUPERUSER_PASSWORD": PASSWORD}

RECEIVERS = """
import time
from channels.generic.websocket import WebsocketConsumer
from django.dispatch import receiver
from django.urls import path
from gossip import background, signals

@receiver(signals.entry_changed)
def changed(key, **_):
    print(f"changed {key}", flush=True)
    time.sleep(600)

@background.run_in_background
async def job():
    print("the job runs", flush=True)

class Sleeps(WebsocketConsumer):
    def receive(self, text_data):
        self.send("asleep")
        time.sleep(600)

websocket_urlpatterns += [path("sleeps", Sleeps.as_asgi())]
"""
VIEWS = """
from django.http import HttpResponse
urlpatterns += [
    path("returns", lambda request: HttpResponse(status=503)),
    path("raises", lambda request: 1 / 0),
]
"""
USERS_BY_EMAIL = """
from django.contrib.auth.hashers import make_password
from django.contrib.auth.models import AbstractUser, BaseUserManager
from django.db import models

class People(BaseUserManager):
    def create_superuser(self, email, password):
        hashed = make_password(password)
        return self.create(email=email, password=hashed, is_staff=True, is_superuser=True)

class User(AbstractUser):
    username, email = None, models.EmailField(unique=True)
    USERNAME_FIELD, REQUIRED_FIELDS, objects = "email", [], People()
"""
OWN_SITE = """
from gossip.admin.apps import NodeAdminConfig
class Config(NodeAdminConfig):
    default_site = "django.contrib.admin.AdminSite"
"""


class Runserver(Checkout):
    def command(self):
        return [self.python, "manage.py", "runserver"]


def wait_logged(node, text):
    eventually(lambda: text in node.output.read_text())
    return node.output.read_text()


@contextmanager
def logged_in(node):
    with httpx2.Client(
        base_url=f"http://127.0.0.1:{node.port}", timeout=30, trust_env=False
    ) as web:
        page = web.get("/admin/login/").raise_for_status().text
        token = re.search(r'csrfmiddlewaretoken" value="(\w+)', page)[1]
        form = {"username": NAME, "password": PASSWORD, "csrfmiddlewaretoken": token}
        assert web.post("/admin/login/", data=form).status_code == 302
        yield web


@pytest.mark.parametrize("launch", [Launch.RUNGOSSIP, Launch.DAPHNE])
def test_blocking_project_code_does_not_hold_up_signal_receivers_or_shutdown(tmp_path, launch):
    with Checkout(tmp_path, {ROUTING: RECEIVERS}, launch=launch) as node:
        wait_logged(node, "the job runs")
        with connect(f"ws://127.0.0.1:{node.port}/sleeps", proxy=None) as link:
            link.send("sleep")
            assert link.recv(30) == "asleep"
            node.client.set("flag", 1)
            wait_logged(node, "changed flag")
            assert node.stop() == 0


def test_admins_are_emailed_about_5xx_from_project_views_but_not_node_views(tmp_path):
    settings = """
ADMINS = ["a@example.org"]
EMAIL_BACKEND = "django.core.mail.backends.filebased.EmailBackend"
EMAIL_FILE_PATH = "mails"
MIDDLEWARE += ["django.middleware.gzip.GZipMiddleware"]
LOGGING = {"version": 1, "disable_existing_loggers": False}
LOGGING["loggers"] = {"django.request": {"level": "WARNING"}}
"""
    with Checkout(tmp_path, {SETTINGS: settings, URLS: VIEWS}, GOSSIP_DRAIN_TIME="30000") as node:
        node.signal_stop()
        eventually(lambda: node.client.get("/readyz").status == 503)
        node.client.get("/returns")
        assert "/readyz" not in wait_logged(node, "Service Unavailable: /returns")
        [mail] = (tmp_path / "mails").iterdir()
        assert "/returns" in mail.read_text()


@pytest.fixture(scope="module")
def developed(tmp_path_factory):
    files = {
        SETTINGS: "DEBUG, STATICFILES_DIRS = True, ['assets']",
        URLS: VIEWS,
        "assets/viewer.html": "<script src=viewer.js></script>",
        "gossipnode/templates/403_csrf.html": "Reload {{ request.path }}",
    }
    with Runserver(tmp_path_factory.mktemp("developed"), files) as node:
        yield node


def test_runserver_logs_requests_and_errors_once_without_query_string(developed):
    for path in ("/raises?token=secret", "/returns?token=secret", "/a%1B%0Ab?token=secret"):
        developed.client.get(path)
    log = wait_logged(developed, r"event=request method=GET path=/a\u001b\nb status=404")
    assert log.count("Internal Server Error: /raises") == 1
    assert log.count("Service Unavailable: /returns") == 1
    assert "token=secret" not in log


def test_project_static_file_has_no_csp_and_is_not_cached_in_debug(developed):
    headers = developed.client.get("/static/viewer.html").headers
    assert "Content-Security-Policy" not in headers
    assert "max-age=0" in headers["Cache-Control"]
    assert "Content-Security-Policy" in developed.client.get("/static/gossip/icon.svg").headers


def test_csrf_failure_renders_project_template(developed):
    answer = developed.client.request("POST", "/returns")
    assert (answer.status, answer.body.strip()) == (403, b"Reload /returns")


def test_runserver_reloads_after_import_error_is_fixed(tmp_path):
    node = Runserver(tmp_path, {ROUTING: "import consumers", "consumers.py": "import mistyped"})
    with started(node):
        wait_logged(node, "mistyped")

        def mended():
            # Write the file on every attempt, because the autoreloader misses changes made before
            # its first scan.
            (tmp_path / "consumers.py").write_text("\n")
            return "event=listening" in node.output.read_text()

        eventually(mended)


def test_initial_superuser_logs_in_with_email_user_model_and_login_middleware(tmp_path):
    settings = """
INSTALLED_APPS += ["shop"]
AUTH_USER_MODEL = "shop.User"
MIDDLEWARE += ["django.contrib.auth.middleware.LoginRequiredMiddleware"]
"""
    files = {SETTINGS: settings, "shop/__init__.py": "", "shop/models.py": USERS_BY_EMAIL}
    node = Checkout(tmp_path, files, **USER)
    node.manage("makemigrations", "shop")
    node.manage("migrate")
    with started(node):
        wait_logged(node, "event=listening")
        with logged_in(node) as web:
            assert web.get("/admin/").is_success


@pytest.mark.parametrize("app", ["django.contrib.admin", "own.Config"])
def test_custom_admin_site_includes_node_pages(tmp_path, app):
    files = {SETTINGS: f"INSTALLED_APPS[0] = {app!r}", "own.py": OWN_SITE}
    with Checkout(tmp_path, files, **USER) as node, logged_in(node) as web:
        assert web.get("/admin/gossip/entryrow/").is_success
        assert "this node" in web.get("/admin/gossip/peerrow/").text
