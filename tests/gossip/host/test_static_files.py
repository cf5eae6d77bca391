"""Static files, served in front of Django."""

import asyncio
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from django.test import override_settings

from gossip import apps
from gossip.host.static_files import AT_ONCE, StaticFiles
from gossip.utils.asgi import Receive, Scope, Send
from tests.support.fakes.asgi import Answer, ask, scope
from tests.support.marks import mostly_full
from tests.support.sites.temporary_projects import Project
from tests.support.waiting import DEADLINE

pytestmark = pytest.mark.slow

ICON = b"/static/gossip/icon.svg"
HERE = Path(apps.__file__).parent / "static"


async def elsewhere(_scope: Any, _receive: Any, send: Any) -> None:
    await send({"type": "http.response.start", "status": 404, "headers": []})
    await send({"type": "http.response.body", "body": b"elsewhere"})


async def fetch(path: bytes, method: str = "GET", **headers: str) -> Answer:
    return await ask(StaticFiles(elsewhere), scope(method, path, headers=headers))


async def test_static_file_has_content_type_and_one_minute_cache_header() -> None:
    answer = await fetch(ICON)
    assert answer.status == 200
    assert answer.body == (HERE / "gossip" / "icon.svg").read_bytes()
    assert answer.headers["content-type"] == "image/svg+xml"
    assert answer.headers["cache-control"] == "max-age=60, public"
    assert answer.headers["x-content-type-options"] == "nosniff"
    assert "access-control-allow-origin" not in answer.headers


async def test_static_file_is_served_under_root_path(settings) -> None:
    settings.STATIC_URL = "/node/static/"
    answer = await ask(StaticFiles(elsewhere), scope("GET", b"/node" + ICON, root_path="/node"))
    assert answer.body == (HERE / "gossip" / "icon.svg").read_bytes()


async def test_matching_etag_returns_304() -> None:
    etag = (await fetch(ICON)).headers["etag"]
    answer = await fetch(ICON, **{"if-none-match": etag})
    assert (answer.status, answer.body) == (304, b"")


async def test_static_files_allow_only_get_and_head() -> None:
    head = await fetch(ICON, "HEAD")
    assert (head.status, head.body) == (200, b"")
    assert int(head.headers["content-length"]) == (HERE / "gossip" / "icon.svg").stat().st_size
    for method in ("POST", "PUT", "DELETE"):
        refused = await fetch(ICON, method)
        assert (refused.status, refused.headers["allow"]) == (405, "GET, HEAD")


@pytest.mark.parametrize(
    "path",
    [
        b"/static/",
        b"/static/gossip",
        b"/static/gossip/nothing.svg",
        b"/static/../settings.py",
        b"/static/gossip/../../apps.py",
        b"/static/%2e%2e/%2e%2e/apps.py",
        b"/static//etc/passwd",
        b"/static/%2fetc%2fpasswd",
        b"/static/gossip/icon.svg%00",
        b"/static/gossip\\icon.svg",
    ],
)
async def test_paths_outside_static_files_are_not_served(path: bytes) -> None:
    assert (await fetch(path)).body == b"elsewhere"


async def test_non_static_paths_are_passed_to_next_application() -> None:
    assert (await fetch(b"/statics")).body == b"elsewhere"


async def test_no_files_are_served_without_static_url() -> None:
    with override_settings(STATIC_URL=None):
        assert (await fetch(ICON)).body == b"elsewhere"


@pytest.fixture
def directories(tmp_path: Path) -> Iterator[Path]:
    found = (tmp_path / "first", tmp_path / "second")
    for directory in found:
        (directory / "gossip").mkdir(parents=True)
        (directory / "gossip" / "icon.svg").write_text(directory.name)
    with override_settings(STATICFILES_DIRS=[found[0], ("below", found[1])]):
        yield tmp_path


async def test_first_static_directory_wins_and_directory_prefixes_apply(directories: Path) -> None:
    assert (await fetch(ICON)).body == b"first"
    assert (await fetch(b"/static/below/gossip/icon.svg")).body == b"second"


async def test_concurrent_static_file_responses_are_limited() -> None:
    files = StaticFiles(elsewhere)
    under_way = 0
    reads = asyncio.Event()

    async def receive() -> Any:
        raise AssertionError("a file needs no body")

    async def send(event: Any) -> None:
        nonlocal under_way
        if event["type"] == "http.response.start":
            under_way += 1
            await reads.wait()

    requests = [
        asyncio.create_task(files(scope("GET", ICON), receive, send)) for _ in range(AT_ONCE + 1)
    ]
    async with asyncio.timeout(DEADLINE):
        while under_way < AT_ONCE:
            await asyncio.sleep(0)
        for _ in range(100):
            await asyncio.sleep(0)
        assert under_way == AT_ONCE
        reads.set()
        await asyncio.gather(*requests)
    assert under_way == AT_ONCE + 1


async def test_stalled_requests_for_missing_files_do_not_delay_existing_files() -> None:
    async def never(_: Scope, __: Receive, ___: Send) -> None:
        await asyncio.Event().wait()

    files = StaticFiles(never)
    stuck = [
        asyncio.create_task(ask(files, scope("POST", b"/static/nothing"))) for _ in range(AT_ONCE)
    ]
    await asyncio.sleep(0)
    async with asyncio.timeout(DEADLINE):
        assert (await ask(files, scope("GET", ICON))).status == 200
    for each in stuck:
        each.cancel()
    await asyncio.gather(*stuck, return_exceptions=True)


MANIFEST = """
STORAGES = {"staticfiles": {"BACKEND": "django.contrib.staticfiles.storage.ManifestStaticFilesStorage"}}
STATIC_ROOT = BASE_DIR / "collected"
INSTALLED_APPS += ["django.contrib.staticfiles"]
"""  # noqa: E501
STORAGES = [
    MANIFEST,
    'STATIC_URL = "https://files.example/"',
    "STATICFILES_FINDERS, STATIC_URL = [], None",
]


@pytest.mark.parametrize("storage", mostly_full(STORAGES))
def test_rungossip_serves_node_static_files_regardless_of_site_static_settings(
    tmp_path: Path, storage: str
) -> None:
    settings = f'{storage}\nINSTALLED_APPS += ["drf_spectacular_sidecar"]'
    with Project(tmp_path, {"settings.py": settings}) as node:
        for page in "/", "/?view=history", "/api/docs":
            text = node.client.get(page).body.decode()
            files = re.findall(r'<(?:link|script|img)[^>]* (?:href|src)="([^"]+)"', text)
            assert len(files) >= 3, text
            assert {node.client.get(file).status for file in files} == {200}
