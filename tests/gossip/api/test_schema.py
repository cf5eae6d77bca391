"""The OpenAPI document of the HTTP interface, and the page that shows it."""

import re

import httpx2
import pytest
from openapi_spec_validator import validate

from gossip.api import urls
from gossip.api.schema import document
from gossip.api.serializers import HISTORY_DEFAULT_LIMIT, HISTORY_MAX_LIMIT
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.fake_node import FakeNode

OTHERS = {"/api/docs", "/ws"}
"""Paths that the OpenAPI document omits: the Swagger UI page and the WebSocket endpoint."""


@pytest.mark.slow
def test_the_openapi_document_is_valid() -> None:
    validate(document())


def test_urls_in_openapi_document_match_urlconf() -> None:
    patterns = [str(pattern.pattern) for pattern in urls.urlpatterns]
    served = {
        "/" + re.sub(r"\(\?P<(\w+)>.*?\)", r"{\1}", pattern).strip("^").removesuffix(r"\Z")
        for pattern in patterns
    }
    described = {path.removesuffix("/") for path in document()["paths"]}
    assert {path.removesuffix("/?") for path in served} - OTHERS == described


def test_http_methods_in_openapi_document_match_views() -> None:
    described = document()["paths"]
    for pattern in urls.urlpatterns:
        view = pattern.callback.view_class  # type: ignore[attr-defined]  # a class-based view
        written = str(pattern.pattern).strip("^").removesuffix(r"\Z").removesuffix("/?")
        path = re.sub(r"\(\?P<(\w+)>.*?\)", r"{\1}", f"/{written}")
        if path in OTHERS:
            continue
        methods = {method for method in ("get", "post", "put", "delete") if hasattr(view, method)}
        assert methods == described[path].keys() & {"get", "post", "put", "delete"}, path


async def test_openapi_document_is_served_at_api_schema(client: httpx2.AsyncClient) -> None:
    for path in ("/api/schema", "/api/schema/"):
        answer = await client.get(path)
        assert answer.headers["Content-Type"] == "application/json"
        assert answer.json() == document()


async def test_openapi_server_url_includes_path_prefix(
    configure: Configure, fake: FakeNode
) -> None:
    client = configure(public_url="https://node.example/node1", read_access="open")
    assert (await client.get("/api/schema")).json()["servers"] == [{"url": "/node1"}]


async def test_openapi_document_describes_every_stats_field(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    stats = (await client.get("/gossip/stats")).json()["stats"]
    assert sorted(stats) == document()["components"]["schemas"]["Stats"]["required"]


async def test_api_docs_page_loads_nothing_from_other_sites(client: httpx2.AsyncClient) -> None:
    answer = await client.get("/api/docs")
    assert answer.status_code == 200
    assert answer.headers["Content-Type"] == "text/html; charset=utf-8"
    assert "default-src 'none'" in answer.headers["Content-Security-Policy"]
    links = re.findall(r'(?:src|href)="([^"]+)"', answer.text)
    assert len(links) >= 4
    assert all(link == "/" or link.startswith(("/static/", "/api/")) for link in links)


def test_openapi_document_gives_limits_of_history() -> None:
    parameters = document()["paths"]["/gossip/history"]["get"]["parameters"]
    [limit] = [each for each in parameters if each["name"] == "limit"]
    assert limit["schema"]["default"] == HISTORY_DEFAULT_LIMIT
    assert f"{HISTORY_MAX_LIMIT:,}" in limit["description"]


async def test_openapi_document_names_every_prometheus_label(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    [group, *_] = (await client.get("/gossip/peers?format=prometheus")).json()
    described = document()["components"]["schemas"]["TargetGroup"]["properties"]["labels"]
    assert [name for name in group["labels"] if f"`{name}`" not in described["description"]] == []
