"""Tests that the node's API and the Django site that includes it don't affect each other."""

import asyncio
import json
from contextlib import aclosing
from pathlib import Path
from typing import Any

import pytest
from django.core.handlers.asgi import ASGIHandler
from django.test import AsyncClient

from gossip import services
from gossip.api.batches import MAX_BATCH
from gossip.core.replica.entries import Entry
from tests.support.child_process import checkout_environment, run_python
from tests.support.fakes.asgi import ask, scope
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import DEADLINE

pytestmark = pytest.mark.slow

GZIP = {"accept-encoding": "gzip"}

SETTINGS = """
SECRET_KEY = "only for this test"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "site_urls"
STATIC_URL = "/static/"
INSTALLED_APPS = ["gossip", "drf_spectacular_sidecar"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]
"""
OWN_API = """
INSTALLED_APPS += ["rest_framework", "drf_spectacular"]
LANGUAGE_CODE = "de"
TIME_ZONE = "Asia/Tokyo"
REST_FRAMEWORK = {
    "DEFAULT_AUTHENTICATION_CLASSES": ["site_policies.Unusable"],
    "DEFAULT_PERMISSION_CLASSES": ["site_policies.Unusable"],
    "DEFAULT_THROTTLE_CLASSES": ["site_policies.Unusable"],
    "DEFAULT_PARSER_CLASSES": ["site_policies.Unusable"],
    "DEFAULT_RENDERER_CLASSES": ["site_policies.Unusable"],
    "DEFAULT_CONTENT_NEGOTIATION_CLASS": "site_policies.Unusable",
    "DEFAULT_METADATA_CLASS": "site_policies.Unusable",
    "DEFAULT_PAGINATION_CLASS": "site_policies.Unusable",
    "DEFAULT_VERSIONING_CLASS": "site_policies.Unusable",
    "EXCEPTION_HANDLER": "site_policies.Unusable",
    "DEFAULT_SCHEMA_CLASS": "drf_spectacular.openapi.AutoSchema",
    "DATETIME_FORMAT": "%d.%m.%Y",
    "COMPACT_JSON": False,
    "UNICODE_JSON": False,
    "PAGE_SIZE": 1,
}
SPECTACULAR_SETTINGS = {"TITLE": "Shop", "CAMELIZE_NAMES": True, "SERVERS": [{"url": "/shop"}]}
"""
POLICIES = """
class Unusable:
    def __init__(self, *args, **kwargs):
        raise AssertionError("a policy of the site was used")
"""
URLS = """
from django.urls import include, path
urlpatterns = [path("cluster/", include("gossip.urls"))]
"""
PROGRAM = """
import asyncio, io, json, sys, django
django.setup()
from django.core.management import call_command
from django.test import AsyncClient
from django.test.utils import setup_test_environment
from gossip.runtime import registry
from tests.support.fakes.fake_node import NOW, FakeHandle, FakeNode
setup_test_environment()

async def ask(lines):
    fake = FakeNode()
    fake.know("0xa", name="Zürich")
    fake.past.add(NOW, "started")
    registry.register(FakeHandle(fake))
    answers = {}
    for line in lines:
        method, path = line.split()
        answer = await AsyncClient().generic(method, "/cluster" + path)
        answers[line] = [answer.status_code, dict(answer.headers), answer.content.decode()]
    return answers

seen = {"answers": asyncio.run(ask(sys.argv[1:])), "loaded": "drf_spectacular" in sys.modules}
if seen["loaded"]:
    written = io.StringIO()
    call_command("spectacular", "--fail-on-warn", "--format=openapi-json", stdout=written)
    seen["document"] = json.loads(written.getvalue())
print(json.dumps(seen))
"""
REQUESTS = {
    "GET /gossip/peers": 200,
    "GET /gossip/peers?status=nonsense": 400,
    "GET /gossip/stats?format=api": 200,
    "GET /gossip/health": 200,
    "GET /gossip/history": 200,
    "GET /gossip/data/unknown": 404,
    "PATCH /gossip/data": 405,
    "OPTIONS /gossip/data": 204,
    "GET /api/schema": 200,
    "GET /api/docs": 200,
}


def run_site(directory: Path, settings: str) -> Any:
    for name, text in {"settings": settings, "urls": URLS, "policies": POLICIES}.items():
        (directory / f"site_{name}.py").write_text(text)
    env = checkout_environment(DJANGO_SETTINGS_MODULE="site_settings")
    return json.loads(run_python("-c", PROGRAM, *REQUESTS, cwd=directory, env=env).stdout)


@pytest.fixture(scope="module")
def plain(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """The API's responses in a site that doesn't configure REST framework."""
    return run_site(tmp_path_factory.mktemp("plain"), SETTINGS)


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """The API's responses in a site with its own settings for DRF and drf-spectacular."""
    return run_site(tmp_path_factory.mktemp("shop"), SETTINGS + OWN_API)


def test_site_drf_settings_do_not_change_api_responses(plain: Any, shop: Any) -> None:
    assert {line: answer[0] for line, answer in plain["answers"].items()} == REQUESTS
    assert shop["answers"] == plain["answers"]


def test_site_openapi_document_excludes_node_endpoints(shop: Any) -> None:
    assert (shop["document"]["info"]["title"], shop["document"]["paths"]) == ("Shop", {})


def test_openapi_server_url_is_the_path_where_the_site_includes_the_api(plain: Any) -> None:
    assert json.loads(plain["answers"]["GET /api/schema"][2])["servers"] == [{"url": "/cluster"}]


def test_serving_openapi_document_does_not_import_drf_spectacular(plain: Any) -> None:
    assert not plain["loaded"]


@pytest.fixture
def compressing(settings: Any) -> None:
    settings.MIDDLEWARE = ["django.middleware.gzip.GZipMiddleware"]


@pytest.mark.usefixtures("compressing")
@pytest.mark.parametrize("path", [b"/gossip/data", b"/gossip/state"])
async def test_gzip_middleware_does_not_compress_streamed_listing(
    fake: FakeNode, path: bytes
) -> None:
    fake.hold(*(Entry(f"k{number}", 1, b'"%b"' % (b"x" * 2_000)) for number in range(99)))
    answer = await ask(ASGIHandler(), scope("GET", path, headers=GZIP))
    assert "content-encoding" not in answer.headers
    assert len(answer.json().get("state", answer.json())["data"]) == 99


@pytest.mark.usefixtures("compressing")
async def test_gzip_middleware_does_not_buffer_event_stream(fake: FakeNode) -> None:
    answer = await AsyncClient().get("/gossip/events", headers=GZIP)
    async with aclosing(aiter(answer)) as events, asyncio.timeout(DEADLINE):
        assert b"event: hello" in await anext(events)
        for number in range(2):
            await services.aset("k", number)
            assert b'"value":%d' % number in await anext(events)


async def test_body_size_limits_ignore_site_upload_limit(fake: FakeNode, settings: Any) -> None:
    settings.DATA_UPLOAD_MAX_MEMORY_SIZE = 1_000
    body = b'{"writes":[{"key":"k","value":1}]}'.ljust(MAX_BATCH)
    for path, text, status in (
        (b"/gossip/batch", body, 200),
        (b"/gossip/batch", body + b" ", 413),
        (b"/gossip/data", body, 413),
    ):
        request = scope("POST", path, headers={"content-type": "application/json"})
        assert (await ask(ASGIHandler(), request, text)).status == status
