"""Tests for the node's cache and channel layer, on a real Redis server with every kind of URL."""

import asyncio
import gc
import pickle
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from channels.layers import InMemoryChannelLayer, get_channel_layer
from django.core.cache import caches
from django.core.cache.backends.locmem import LocMemCache
from django.test import override_settings
from django.views.debug import SafeExceptionReporterFilter
from redis.asyncio.connection import AbstractConnection
from redis.exceptions import RedisError

from gossip.conf import NodeSettings, load
from gossip.conf.backends import caches_of, channel_layer_of
from gossip.core.errors import ConfigurationError
from gossip.host.redis.backends import node_cache, open_layer, reconfigure
from gossip.host.redis.cache import MAX_CACHED_BYTES
from tests.support.network.tls_proxy import tls_before
from tests.support.servers.certificate import certified
from tests.support.servers.redis_server import Valkey, replicated, valkey
from tests.support.waiting import DEADLINE, eventually, until

# Ignore unclosed sockets. Neither Django's cache nor channels-redis with Sentinels can close all of
# its connections.
pytestmark = pytest.mark.filterwarnings("ignore::ResourceWarning")


@pytest.fixture(autouse=True)
def collected(caplog) -> Iterator[None]:
    yield
    # Drop the tracebacks of logged errors, which would keep connections open after this test.
    for record in caplog.get_records("call"):
        record.exc_info = None
    gc.collect()


def at(url: str) -> NodeSettings:
    return load({"GOSSIP_REDIS_URL": url}, Path("/"))


def standalone(node: NodeSettings) -> override_settings:
    layers = {"default": channel_layer_of(node)}
    return override_settings(CACHES=caches_of(node), CHANNEL_LAYERS=layers)


async def both_work(url: str) -> None:
    with standalone(node := at(url)):
        await caches["node"].aset("key", {"a": [1]})
        assert await caches["node"].aget("key") == {"a": [1]}
        del caches["node"]
        async with open_layer(node) as layer, asyncio.timeout(30):
            channel = await layer.new_channel()
            await layer.group_add("group", channel)
            received = asyncio.create_task(layer.receive(channel))
            # Send repeatedly, because Redis may not have registered the subscription yet.
            while not received.done():
                await layer.group_send("group", {"type": "hello"})
                await asyncio.wait([received], timeout=0.05)
            assert received.result() == {"type": "hello"}


def test_cache_and_channel_layer_are_in_memory_without_redis() -> None:
    assert isinstance(caches["default"], LocMemCache)
    assert isinstance(caches["node"], LocMemCache)
    assert isinstance(get_channel_layer(), InMemoryChannelLayer)


@pytest.mark.slow
async def test_cache_and_channel_layer_connect_by_unix_socket_and_tcp(server: Valkey) -> None:
    await both_work(server.url)
    odd = server.path.with_name("a,b; %41?.sock")
    odd.symlink_to(server.path)
    await both_work(f"unix://{server.path.parent}/a,b;%20%2541%3F.sock")
    await both_work(server.tcp_url + "/3")
    assert server.call("INFO", "keyspace")["db3"]["keys"] == 1


@pytest.mark.slow
async def test_closing_node_layer_keeps_groups_of_project_consumers(server: Valkey) -> None:
    with standalone(node := at(server.url)):
        layer = get_channel_layer()
        channel = await layer.new_channel()
        await layer.group_add("room", channel)
        async with open_layer(node) as ours:
            await ours.new_channel()
        try:
            await until(lambda: b"room" in b"".join(server.call("PUBSUB", "CHANNELS")))
            await layer.group_send("room", {"type": "hello"})
            async with asyncio.timeout(DEADLINE):
                assert await layer.receive(channel) == {"type": "hello"}
        finally:
            await layer.flush()


@pytest.fixture
def unshared() -> Iterator[Valkey]:
    with valkey() as server:
        yield server


@pytest.mark.slow
async def test_cache_and_channel_layer_verify_tls_certificate(
    unshared: Valkey, tmp_path: Path
) -> None:
    certificate = certified("localhost", tmp_path)
    async with tls_before(unshared.port, certificate) as port:
        url = f"rediss://localhost:{port}"
        await both_work(f"{url}?ssl_ca_certs={certificate}")
        with pytest.raises(RedisError, match="CERTIFICATE_VERIFY_FAILED"):
            await node_cache(at(url)).aget("key")
        async with open_layer(at(url)) as layer:
            with pytest.raises(RedisError, match="CERTIFICATE_VERIFY_FAILED"):
                await layer.group_send("group", {"type": "hello"})
        # The TLS proxy stops only when its connections have closed, and only garbage collection
        # closes the cache's connections.
        gc.collect()
        await until(lambda: unshared.call("INFO", "clients")["connected_clients"] == 1)


@pytest.mark.slow
async def test_cache_and_channel_layer_work_after_sentinel_failover(tmp_path: Path) -> None:
    with replicated(tmp_path, "secret") as (master, replica, sentinel):
        url = f"redis+sentinel://:secret@127.0.0.1:{sentinel.port}/main"
        await both_work(url)
        master.kill()
        eventually(lambda: sentinel.call("SENTINEL MASTER", "main")["port"] == replica.port)
        # With its short timeout, the Sentinel may briefly consider the new primary to be down too.
        sentinel.call("SENTINEL", "SET", "main", "down-after-milliseconds", "600000")
        eventually(lambda: "_down" not in str(sentinel.call("SENTINEL MASTER", "main")["flags"]))
        await both_work(url)


@pytest.mark.slow
async def test_subscription_reconnects_if_redis_freezes_but_not_if_idle(tmp_path, monkeypatch):
    monkeypatch.setattr("gossip.conf.redis_connections.PING_AFTER", 0.5)
    monkeypatch.setattr("gossip.conf.redis_connections.POLL_TIMEOUT", 0.1)

    def subscribers(server):
        # Exclude named clients, because the Sentinel has a subscription of its own.
        clients = server.call("CLIENT LIST")
        return [each["id"] for each in clients if each["sub"] != "0" and not each["name"]]

    with replicated(tmp_path, "secret") as (master, replica, sentinel):
        node = at(f"redis+sentinel://:secret@127.0.0.1:{sentinel.port}/main")
        async with open_layer(node) as layer, asyncio.timeout(30):
            old = await layer.new_channel()
            first = eventually(lambda: subscribers(master))
            await asyncio.sleep(1.5)
            assert subscribers(master) == first
            with master.paused():
                new = await layer.new_channel()
                while not subscribers(replica):
                    await asyncio.sleep(0.05)
                for channel in old, new:
                    await layer.send(channel, {"type": "hello"})
                    assert await layer.receive(channel) == {"type": "hello"}


@pytest.mark.slow
@pytest.mark.parametrize("url", ["url", "tcp_url"])
async def test_subscription_uses_long_polls_without_delaying_messages(server, url, monkeypatch):
    monkeypatch.setattr("gossip.conf.redis_connections.POLL_TIMEOUT", 600)
    read_response, timeouts = AbstractConnection.read_response, set()

    async def recording(connection, *arguments, **options):
        timeouts.add(options.get("timeout"))
        return await read_response(connection, *arguments, **options)

    monkeypatch.setattr(AbstractConnection, "read_response", recording)
    await both_work(getattr(server, url))
    # Ordinary commands pass no timeout, and so keep the socket's short one.
    assert timeouts == {None, 600}


@pytest.mark.parametrize("password", ["hunter#2", "hunter@/2", "hunter?2"])
def test_unencoded_redis_password_error_suggests_percent_encoding(password):
    with pytest.raises(ConfigurationError, match="Percent-encode") as refusal:
        at(f"redis://:{password}@localhost")
    assert "hunter" not in str(refusal.value)


def test_tls_options_also_apply_to_sentinel_connections() -> None:
    options = caches_of(at("rediss+sentinel://localhost/main?ssl_cert_reqs=none"))["node"][
        "OPTIONS"
    ]
    for each in options, options["sentinel_kwargs"]:
        assert (each["ssl"], each["ssl_cert_reqs"]) == (True, "none")


@pytest.mark.slow
async def test_cache_and_channel_layer_work_with_documented_redis_acl() -> None:
    with valkey() as server:
        server.call("ACL", "SETUSER", "node", "on", ">p@ss", "+@all", "~{gossip}:*", "&gossip*")
        await both_work(server.tcp_url.replace("://", "://node:p%40ss@"))
        assert server.call("ACL", "LOG") == []


@pytest.mark.slow
def test_node_cache_stores_json_and_rejects_pickle(server: Valkey) -> None:
    cache = node_cache(at(server.url))
    cache.set_many({"text": "1", "number": 1})
    assert server.call("GET", "{gossip}:cache:1:text") == b'"1"'
    assert (cache.get("text"), cache.incr("number")) == ("1", 2)
    for wrong in pickle.dumps({}), b'"' + b"x" * (MAX_CACHED_BYTES - 1) + b'"':
        server.call("SET", "{gossip}:cache:1:text", wrong)
        with pytest.raises(ValueError, match=r"malformed|at most"):
            cache.get("text")


def test_node_cache_clear_raises_and_keeps_other_redis_keys(server: Valkey) -> None:
    server.call("SET", "other", "stays")
    with pytest.raises(NotImplementedError, match="lease"):
        node_cache(at(server.url)).clear()
    assert server.call("GET", "other") == b"stays"


@pytest.mark.slow
async def test_calls_to_frozen_redis_time_out(server: Valkey) -> None:
    node = at(server.url)
    with server.paused():
        with pytest.raises(RedisError, match="Timeout"):
            node_cache(node).get("key")
        async with open_layer(node) as layer:
            with pytest.raises(RedisError, match="Timeout"):
                await layer.group_send("group", {"type": "hello"})


@pytest.mark.parametrize(
    "url",
    [
        "redis://user:hunter2@localhost",
        "unix:///redis.sock?password=hunter2",
        "rediss+sentinel://:hunter2@localhost/main?sentinel_password=hunter2&ssl_password=hunter2",
    ],
)
def test_django_error_reports_hide_redis_password(url: str) -> None:
    with standalone(at(url)):
        assert "hunter2" not in repr(SafeExceptionReporterFilter().get_safe_settings())


async def test_reconfigure_switches_cache_and_channel_layer_to_redis(server: Valkey) -> None:
    before, now = load({}, Path("/")), at(server.url)
    with standalone(before):
        assert isinstance(caches["node"], LocMemCache)
        assert isinstance(get_channel_layer(), InMemoryChannelLayer)
        reconfigure(before, now)
        caches["node"].set("chosen", 1)
        assert server.call("GET", "{gossip}:cache:1:chosen") == b"1"
        assert not isinstance(get_channel_layer(), InMemoryChannelLayer)


async def test_reconfigure_leaves_site_cache_and_channel_layer_unchanged(
    server: Valkey, settings: Any
) -> None:
    node = replace(at(server.url), embedded=True)
    before = repr((settings.CACHES, settings.CHANNEL_LAYERS))
    reconfigure(settings.GOSSIP, node)
    node_cache(node).set("ours", 1)
    async with open_layer(node) as layer:
        assert layer is not get_channel_layer()
    assert caches["node"].get("ours") is None
    assert repr((settings.CACHES, settings.CHANNEL_LAYERS)) == before
