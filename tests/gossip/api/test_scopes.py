"""Tests of scoped tokens, and of reloading the tokens file when it changes."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import httpx2
import pytest
from django.conf import settings
from structlog.testing import capture_logs

from gossip import services
from gossip.api import scopes
from gossip.api.events import HEARTBEAT
from gossip.api.handler import ApiHandler
from gossip.conf.tokens import TokensFile, tokens_file
from gossip.core.errors import ConfigurationError
from gossip.core.replica.entries import Entry
from gossipnode.client.sse import COMMENT, EventReader
from tests.gossip.api.event_clients import Browser, following, heard
from tests.support.clients.api_tokens import table
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.asgi import scope
from tests.support.fakes.fake_node import FakeNode
from tests.support.fakes.loop_clock import advance_clock
from tests.support.waiting import DEADLINE, until

SHOP = table("shop", 'read = ["d/", "b/", "b/2"]\nwrite = ["f/"]\nlisten = ["sign"]')
OTHER = table("other", 'read = [""]')
KEYS = ("a/1", "b/1", "b/2", "c/1", "d/1", "e/1", "f/1")


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "tokens.toml").write_text(SHOP + OTHER)
    return tmp_path / "tokens.toml"


@pytest.fixture
def shop(configure: Configure, fake: FakeNode, file: Path) -> httpx2.AsyncClient:
    fake.hold(*(Entry(key, 5, b"1") for key in KEYS))
    client = configure(tokens_file=file, read_access="token")
    client.headers["Authorization"] = "Bearer shop"
    return client


@pytest.fixture
def change(shop: httpx2.AsyncClient, file: Path) -> Callable[[str], None]:
    followed = tokens_file(settings.GOSSIP)
    assert followed is not None

    def write(text: str) -> None:
        file.write_text(text)
        followed.poll()
        followed.poll()

    return write


@asynccontextmanager
async def streaming(path: bytes, token: str = "shop", query: bytes = b"") -> AsyncIterator[Browser]:
    browser = Browser()
    request = scope("GET", path, query=query, headers={"authorization": f"Bearer {token}"})
    task = asyncio.create_task(ApiHandler()(request, browser.receive, browser.send))
    try:
        await until(lambda: browser.body)
        yield browser
    finally:
        browser.leaves.set()
        await task


@pytest.mark.parametrize(
    ("query", "keys"),
    [
        ("", ["b/1", "b/2", "d/1", "f/1"]),
        ("limit=3", ["b/1", "b/2", "d/1"]),
        ("limit=1&after=b/2", ["d/1"]),
        ("prefix=b", ["b/1", "b/2"]),
        ("prefix=b/1", ["b/1"]),
        ("prefix=b/3", []),
        ("after=g", []),
    ],
)
async def test_paged_listings_include_only_keys_in_token_scope(
    shop: httpx2.AsyncClient, query: str, keys: list[str]
) -> None:
    data = await shop.get(f"/gossip/data?{query}")
    assert list(data.json()["data"]) == keys
    assert data.text.count(":1") == len(keys)
    assert list((await shop.get(f"/gossip/state?{query}")).json()["state"]["data"]) == keys


@pytest.mark.parametrize(
    "path",
    [
        *("/gossip/data?prefix=c", "/gossip/state?prefix=c", "/gossip/export?prefix=c"),
        *(
            "/v1/kv/c?recurse",
            "/v1/kv/c?keys",
            "/v1/kv/c?keys&separator=/",
            "/v1/kv/c?keys&index=1",
        ),
        "/gossip/events?prefix=c&types=data_deleted",
        "/gossip/events?prefix=c&types=data_set,data_deleted&current=true",
    ],
)
async def test_listing_or_watch_of_prefix_outside_scope_gets_403(
    shop: httpx2.AsyncClient, path: str
) -> None:
    async with asyncio.timeout(DEADLINE):
        refused = await shop.get(path)
    message = "Token 'shop' lacks the right `read` for any key that begins with 'c'"
    assert (refused.status_code, refused.json()["message"]) == (403, message)


@pytest.mark.parametrize("types", [b"", b"&types=data_set,peer_joined"])
async def test_stream_with_member_events_accepts_key_prefix_outside_token_scope(
    shop: httpx2.AsyncClient, types: bytes
) -> None:
    async with streaming(b"/gossip/events", query=b"prefix=c&current=true" + types) as watcher:
        assert [event.kind for event in await heard(watcher, 1)] == ["synced"]


def test_scope_prefix_ending_in_star_logs_warning_on_load_and_reload(
    file: Path,
) -> None:
    file.write_text(table("shop", 'write = ["flags/*", "a*b"]'))
    with capture_logs() as lines:
        tokens = TokensFile(file, frozenset())
        for text in (SHOP, table("web", 'listen = ["*"]')):
            file.write_text(text)
            tokens.poll()
            tokens.poll()
    warned = [line["prefixes"] for line in lines if line["log_level"] == "warning"]
    assert warned == [["[shop] flags/*"], ["[web] *"]]


@pytest.mark.parametrize(
    ("method", "path", "prefixes"),
    [
        ("GET", "/gossip/export", ["b/", "d/", "f/"]),
        ("GET", "/gossip/export?prefix=b", ["b/"]),
        ("DELETE", "/v1/kv/f?recurse", ["f/"]),
    ],
)
async def test_export_or_delete_of_partly_covered_prefix_names_usable_prefixes(
    shop, fake, method, path, prefixes
):
    refused = await shop.request(method, path)
    assert (refused.status_code, refused.json()["prefixes"]) == (403, prefixes)
    assert all(prefix in refused.json()["hint"] for prefix in prefixes)
    assert len(await fake.held()) == len(KEYS)


@pytest.mark.parametrize(
    ("path", "header"),
    [("?keys", "true"), ("b?recurse", "true"), ("b/?recurse", None), ("b/1", None)],
)
async def test_consul_listing_says_when_scope_filters_it(shop, path, header):
    response = await shop.get(f"/v1/kv/{path}")
    assert response.status_code == 200
    assert response.headers.get("X-Consul-Results-Filtered-By-ACLs") == header


async def test_partial_export_has_and_counts_only_keys_in_scope(shop: httpx2.AsyncClient) -> None:
    text = (await shop.get("/gossip/export?partial=true")).text
    assert [key for key in KEYS if key in text] == ["b/1", "b/2", "d/1", "f/1"]
    assert text.endswith('{"entries":4}\n')


async def test_scope_error_includes_token_name_and_missing_right(shop: httpx2.AsyncClient) -> None:
    refused = (await shop.put("/gossip/data/b/1", json=2)).json()
    assert refused["message"] == "Token 'shop' lacks the right `write` for 'b/1'"
    assert refused["key"] == "b/1"
    assert (await shop.get("/gossip/events?key=a/1")).status_code == 403


async def test_streams_omit_keys_and_topics_outside_scope(
    shop: httpx2.AsyncClient, fake: FakeNode
) -> None:
    async with streaming(b"/gossip/events") as watcher, streaming(b"/gossip/messages") as listener:
        for key, topic in (("a/1", "secret"), ("b/1", "sign/1")):
            await fake.write(key, b"2")
            await services.asend(topic, 1)
        assert [event.data["key"] for event in await heard(watcher, 1)] == ["b/1"]
        assert [event.data["topic"] for event in await heard(listener, 1)] == ["sign/1"]


async def test_change_outside_scope_does_not_trigger_early_heartbeat(shop, fake):
    """An early heartbeat would tell the client when a key that it may not read has changed."""

    def kinds():
        return [event.kind for event in EventReader().read(ours.body)]

    advance_clock(0)  # A stream keeps the clock that the event loop had when it opened.
    async with streaming(b"/gossip/events") as ours, streaming(b"/gossip/events", "other") as other:
        await fake.write("a/1", b"2")
        await heard(other, 1)
        await fake.write("b/1", b"2")
        await until(lambda: "data_set" in kinds())
        assert kinds() == ["hello", "data_set"]
        advance_clock(HEARTBEAT)
        await until(lambda: COMMENT in kinds())


@pytest.mark.parametrize("path", [b"/gossip/events", b"/gossip/messages"])
@pytest.mark.parametrize("left", ["", table("shop", 'read = ["b/"]')], ids=["removed", "narrowed"])
async def test_changing_token_ends_only_streams_of_that_token(
    fake: FakeNode, change: Callable[[str], None], path: bytes, left: str
) -> None:
    async with streaming(path) as ours, streaming(b"/gossip/events", "other") as others:
        await asyncio.to_thread(change, left + OTHER)
        await until(lambda: ours.ended)
        assert ours.events[-1].data["reason"] == "refused"
        await fake.write("k", b"1")
        assert [event.kind for event in await heard(others, 1)] == ["data_set"]


async def test_removing_token_aborts_listing_in_progress(change: Callable[[str], None]) -> None:
    followed = tokens_file(settings.GOSSIP)
    rights = followed and followed.find(b"shop")
    assert rights is not None
    steps = scopes.slices(rights)
    await anext(steps)
    change(OTHER)
    with pytest.raises(services.Unavailable, match="removed"):
        await anext(steps)


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("[shop\n", 4),
        ('[shop]\nread = ["a"', 5),
        ("[shop]\n", 4),
        ('[shop]\nsha256 = "a-secret"\n', 5),
        (table("shop", 'reed = ["a"]'), 6),
        (table("shop", 'read = "a"'), 6),
        (table("shop", "send = [1]"), 6),
        (table("shop", 'tags = [""]'), 6),
        (table("other", "").replace("other", "twin"), 5),
        (table("api", ""), 5),
    ],
)
def test_invalid_tokens_file_error_includes_line_number(file: Path, text: str, line: int) -> None:
    file.write_text(OTHER + text)
    with pytest.raises(ConfigurationError, match=rf"GOSSIP_TOKENS_FILE=.*line {line}\b") as error:
        TokensFile(file, frozenset({"api"}))
    assert "a-secret" not in str(error.value)


async def test_write_gets_503_if_tokens_file_is_missing(
    configure: Configure, fake: FakeNode, tmp_path: Path
) -> None:
    client = configure(tokens_file=tmp_path / "missing")
    assert (await client.put("/gossip/data/k", json=1)).status_code == 503


async def test_health_and_readiness_hide_key_names_from_scoped_token(
    shop: httpx2.AsyncClient, fake: FakeNode, node
) -> None:
    reasons = "damaged: 'a/1': the stored rows failed their check", "future: 'c/1'"
    fake.set_overview(reasons=reasons)
    fake.ready, node.reasons = False, reasons
    assert (await shop.get("/gossip/health")).json()["health"]["reasons"] == ["damaged", "future"]
    assert "a/1" not in (await shop.get("/readyz")).text


async def test_event_stream_lists_only_existing_entries_within_token_scope(
    shop: httpx2.AsyncClient, fake: FakeNode
) -> None:
    tokens = tokens_file(settings.GOSSIP)
    assert tokens is not None
    follower = following(rights=tokens.find(b"shop"))
    while "d/1" not in follower.values:
        await follower.step()
    fake.hold(*(Entry(key, 6, b"2") for key in ("a/1", "b/1", "c/1")))
    await follower.finish()
    assert follower.values == {"b/1": 2, "b/2": 1, "d/1": 1, "f/1": 1}


async def test_browser_is_asked_for_another_token_if_status_page_needs_unscoped_one(shop):
    page = await shop.get("/", auth=("", "shop"), headers={"Accept": "text/html"})
    assert (page.status_code, page.headers["WWW-Authenticate"].split()[0]) == (401, "Basic")
    assert page.text.startswith("Token 'shop' has a scope")
    assert (await shop.get("/")).status_code == 403
    assert (await shop.get("/gossip/history", headers={"Accept": "text/html"})).status_code == 403
