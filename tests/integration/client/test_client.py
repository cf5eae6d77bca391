"""Tests `Client` and `AsyncClient` against a real node."""

import asyncio

import pytest

from gossipnode.client import (
    AsyncClient,
    BadRequest,
    Client,
    ConditionFailed,
    Entry,
    KeyMissing,
    UnexpectedAnswer,
    Unreachable,
    WaitTimeout,
    Write,
    in_batches,
)
from gossipnode.client.endpoints import PAGE
from tests.support.child_process import clean_environment, run_python
from tests.support.clients.both_clients import Connect
from tests.support.network.closed_port import CLOSED
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.waiting import DEADLINE

pytestmark = pytest.mark.quick


@pytest.mark.slow
@pytest.mark.parametrize(
    "value", [None, False, 0, "", "text", 1.5, [1, [2]], {"a": {"b": None}}, "\x1b[31m ü 𝄞"]
)
def test_get_returns_value_that_was_set(client: Client, value: object) -> None:
    written = client.set("value", value)
    assert written.value == value
    assert client.get("value") == Entry("value", value, written.version)


@pytest.mark.slow
@pytest.mark.parametrize(
    "key", ["a/b", "/", "a/", ".", "..", "...", "a b?c#d%2Fe+f", "ü𝄞", "\x1b[31m\n", "k" * 512]
)
def test_unusual_keys_can_be_read_written_and_deleted(client: Client, key: str) -> None:
    version = client.set(key, key).version
    assert client.get(key) == Entry(key, key, version)
    assert client.delete(key) > version
    assert client.get(key) is None


def test_missing_key_returns_none_on_get_and_raises_on_delete(client: Client) -> None:
    assert client.get("missing") is None
    with pytest.raises(KeyMissing, match="Key 'missing' not found"):
        client.delete("missing")


def test_conditional_write_fails_if_current_version_differs(client: Client) -> None:
    first = client.set("conditional", 1, if_absent=True)
    with pytest.raises(ConditionFailed):
        client.set("conditional", 2, if_absent=True)
    second = client.set("conditional", 2, if_version=first.version)
    with pytest.raises(ConditionFailed):
        client.set("conditional", 3, if_version=first.version)
    with pytest.raises(ConditionFailed):
        client.delete("conditional", if_version=first.version)
    client.delete("conditional", if_version=second.version)


def test_listed_entries_include_expiry_time(client: Client) -> None:
    written = client.set("expiring/1", 1, ttl=1_000)
    assert written.expires_at is not None
    assert list(client.entries("expiring/")) == [written]
    assert client.get("expiring/1") == written


@pytest.mark.full
async def test_async_client_completes_1000_concurrent_reads(node: NodeProcess) -> None:
    async with AsyncClient(url(node)) as client:
        await client.set("popular", 1)
        found = await asyncio.gather(*(client.get("popular") for _ in range(1_000)))
    assert {entry.value for entry in found if entry} == {1}


@pytest.fixture(scope="module")
def many(node: NodeProcess) -> list[str]:
    """Store more keys than fit on one page, delete one in the middle, and return the others."""
    keys = [f"many/{number:04}" for number in range(PAGE + 10)]
    with Client(url(node)) as writer:
        for writes in in_batches(Write(key, key) for key in keys):
            writer.batch(writes)
        writer.delete(keys.pop(PAGE // 2))
    return keys


@pytest.mark.slow
def test_listing_of_1000_keys_among_deleted_keys_never_shows_half_of_batch(client: Client) -> None:
    keys = [f"moment/{number:04}" for number in range(1_000)]
    client.batch([Write(f"{key}-gone", delete=True) for key in keys])
    client.batch([Write(key, 1) for key in keys])
    listing = client.entries("moment/")
    first = next(listing)
    client.batch([Write(key, 2) for key in keys])
    assert [entry.value for entry in (first, *listing)] == [1] * 1_000


@pytest.mark.slow
def test_entries_returns_all_pages_in_order(client: Client, many: list[str]) -> None:
    assert [(entry.key, entry.value) for entry in client.entries("many/")] == [
        (key, key) for key in many
    ]
    assert list(client.entries("many/x")) == []


def test_node_without_peers_reports_isolated_health_and_lists_only_itself(
    client: Client, node: NodeProcess
) -> None:
    [member] = client.members()
    assert (member.node_id, member.status) == (node.client.node_id(), "active")
    assert member.api_endpoint == url(node)
    assert member.last_seen is not None
    assert client.members("lost") == []
    health = client.health()
    assert (health.status, health.total, health.reasons) == ("isolated", 0, ())


def test_invalid_key_value_or_ttl_raises_bad_request_with_reason(client: Client) -> None:
    for value in (float("nan"), object()):
        with pytest.raises(BadRequest, match="can't be converted to JSON"):
            client.set("bad", value)
    with pytest.raises(BadRequest, match="not valid Unicode"):
        client.set("bad", "\ud800")
    for key in ("", "\ud800"):
        for ask in (client.get, client.wait):
            with pytest.raises(BadRequest, match="The key"):
                ask(key)
    for key in ("\ud800", "k" * 70_000):
        for ask in (
            client.get,
            lambda key: next(client.entries(key)),
            lambda key: next(client.watch(key)),
        ):
            with pytest.raises(BadRequest):
                ask(key)
    with pytest.raises(BadRequest, match="1 to 512 bytes"):
        client.get("k" * 513)
    with pytest.raises(BadRequest, match="ttl"):
        client.set("bad", 1, ttl=-1)


@pytest.mark.slow
def test_wait_returns_existing_value_or_times_out(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(WaitTimeout, match="'late'"):
        client.wait("late", within=0.2)
    present = client.set("present", 1)
    with monkeypatch.context() as patch:
        # With `within=0`, this is all the time that the node has to respond.
        patch.setattr("gossipnode.client.watch.DEADLINE_SLACK", DEADLINE)
        assert client.wait("present") == client.wait("present", within=0) == present
    with pytest.raises(WaitTimeout):
        client.wait("present", newer_than=present.version, within=0.2)


@pytest.mark.slow
def test_wait_ignores_longer_key_with_same_prefix(client: Client) -> None:
    client.set("alike/2", 1)
    with pytest.raises(WaitTimeout):
        client.wait("alike", within=0.2)


@pytest.mark.slow
def test_calls_to_closed_port_raise_unreachable(connect: Connect) -> None:
    client = connect(f"http://127.0.0.1:{CLOSED}")
    for ask in (
        client.health,
        lambda: client.get("a"),
        lambda: client.set("a", 1),
        lambda: client.wait("a"),
        lambda: next(client.watch()),
    ):
        with pytest.raises(Unreachable, match=f"cannot reach http://127.0.0.1:{CLOSED}: "):
            ask()


def test_wrong_url_path_raises_error_that_includes_path(
    connect: Connect, node: NodeProcess
) -> None:
    astray = connect(f"{url(node)}/astray")
    for ask in (lambda: astray.get("a"), astray.health, lambda: next(astray.watch())):
        with pytest.raises(UnexpectedAnswer, match="astray"):
            ask()


@pytest.mark.slow
def test_client_works_without_django(node: NodeProcess) -> None:
    program = (
        "import sys; sys.modules['django'] = None\n"
        "from gossipnode.client import Client\n"
        "with Client() as client: print(client.set('free', 1).value)\n"
        "print(sorted(name for name in sys.modules if name.startswith('gossip.')))"
    )
    done = run_python("-c", program, env=clean_environment(GOSSIP_URL=url(node)))
    loaded = [
        "gossip.version",
        "gossip.utils",
        "gossip.utils.integrity",
        "gossip.utils.loopback",
        "gossip.texts",
        "gossip.texts.redaction",
    ]
    assert done.stdout == f"1\n{sorted(loaded)}\n"
