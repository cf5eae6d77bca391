"""The errors for common mistakes with a client name the cause and the remedy."""

from contextlib import AbstractAsyncContextManager, AbstractContextManager

import pytest

from gossip import services
from gossip.api.urls import VIEWS
from gossip.core.errors import EntryFault
from gossipnode.client import (
    AsyncClient,
    BadRequest,
    Client,
    Entry,
    UnexpectedAnswer,
    Write,
    in_batches,
)
from gossipnode.client.address import with_path_advice
from gossipnode.client.responses import fields, require_route
from tests.gossipnode.client.responses import answer


@pytest.mark.parametrize("prefix", ["", "/cluster", "/gossip"])
def test_path_advice_recognizes_every_api_route(prefix):
    for route in ["gossip", *VIEWS]:
        text = with_path_advice("Failed", f"http://localhost:3001{prefix}/{route}")
        assert text.startswith(f"Failed. The node's URL ends with /{route}, ")


@pytest.mark.parametrize("path", ["", "/", "/cluster", "/gossip/eu", "/news", "/gossip/database"])
def test_path_advice_ignores_other_prefixes(path):
    assert with_path_advice("Failed", f"http://gossip{path}") == "Failed"


@pytest.mark.parametrize("read", [fields, lambda response: require_route(response, "export")])
def test_html_404_says_to_include_node_urls(read):
    with pytest.raises(UnexpectedAnswer) as raised:
        read(answer(404, b"<h1>Page not found</h1>"))
    assert 'include("gossip.urls")' in raised.value.hint


async def test_each_client_looks_like_only_one_kind_of_context_manager(server):
    async with AsyncClient(server.url) as async_client:
        assert not hasattr(async_client, "__enter__")
        assert not isinstance(async_client, AbstractContextManager)
    with Client(server.url) as client:
        assert not hasattr(client, "__aenter__")
        assert not isinstance(client, AbstractAsyncContextManager)


@pytest.mark.parametrize("writes", [{"a": 1}, [("a", 1)], [{"key": "a", "value": 1}]])
def test_batch_without_write_objects_shows_write(connect, server, writes):
    with pytest.raises(BadRequest, match=r"Write\(key, value\)"):
        connect(server.url).batch(writes)
    with pytest.raises(BadRequest, match=r"Write\(key, value\)"):
        list(in_batches(writes))
    with pytest.raises(EntryFault, match=r"Write\(key, value\)"):
        services.batch(writes)


@pytest.mark.parametrize("separator", [" ", "\n", "/ "])
def test_urls_separated_by_whitespace_error_says_to_use_commas(monkeypatch, separator):
    monkeypatch.setenv("GOSSIP_URL", f"http://localhost:3001{separator}http://localhost:3002")
    with pytest.raises(BadRequest, match="Separate several URLs with commas"):
        Client()


def test_entry_as_if_version_error_asks_for_integer_version(connect, server):
    client, entry = connect(server.url), Entry("a", 1, 7, None)
    advice = r"if_version must be an integer, such as entry\.version, but it is Entry"
    with pytest.raises(BadRequest, match=advice):
        client.set("a", 2, if_version=entry)
    with pytest.raises(BadRequest, match=advice):
        client.batch([Write("a", 2, if_version=entry)])
