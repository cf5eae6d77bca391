"""Tests for Redis clients with each kind of URL, and for their errors when Redis is unavailable."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from redis.asyncio import Redis

from gossip.host.redis.client import (
    CALL_TIMEOUT,
    RedisUnavailable,
    Script,
    open_redis,
    redis_timeout,
)
from tests.support.network.ports import free_port
from tests.support.network.tls_proxy import tls_before
from tests.support.servers.certificate import certified
from tests.support.servers.redis_server import Valkey, replicated, valkey

GENEROUS = 20
"""Seconds to wait for a call that should finish within two seconds."""


@pytest.fixture(scope="module")
def server() -> Iterator[Valkey]:
    with valkey(password="pass:word") as running:
        yield running


def with_password(url: str) -> str:
    """Return the URL with the test server's password added."""
    return url.replace("://", "://:pass%3Aword@", 1)


async def ping(url: str) -> bool:
    async with open_redis(url) as redis, redis_timeout():
        return await redis.ping()


async def complaint(url: str) -> str:
    with pytest.raises(RedisUnavailable) as caught:
        await ping(url)
    return str(caught.value)


async def test_client_connects_over_unix_socket_and_tcp(server: Valkey) -> None:
    assert await ping(with_password(server.url))
    assert await ping(with_password(server.tcp_url))
    assert await ping(f"{server.url}?password=pass%3Aword")


async def test_client_uses_database_number_from_url(server: Valkey) -> None:
    for url in (with_password(server.url) + "?db=3", with_password(server.tcp_url) + "/3"):
        async with open_redis(url) as redis:
            assert (await redis.client_info())["db"] == 3


async def test_wrong_password_error_does_not_include_password(server: Valkey) -> None:
    line = await complaint(server.tcp_url.replace("://", "://:hunter2@", 1))
    assert "wrong password" in line
    assert "hunter2" not in line


async def test_tls_requires_trusted_certificate(server: Valkey, tmp_path: Path) -> None:
    certificate = certified("localhost", tmp_path)
    async with tls_before(server.port, certificate) as port:
        url = f"rediss://:pass%3Aword@localhost:{port}"
        assert "isn't trusted" in await complaint(url)
        assert await ping(f"{url}?ssl_ca_certs={certificate}")
        assert await ping(f"{url}?ssl_cert_reqs=none")


async def test_tls_requires_certificate_matching_url_host(server: Valkey, tmp_path: Path) -> None:
    certificate = certified("other.invalid", tmp_path)
    async with tls_before(server.port, certificate) as port:
        url = f"rediss://:pass%3Aword@localhost:{port}?ssl_ca_certs={certificate}"
        assert "another host name" in await complaint(url)
        assert await ping(f"{url}&ssl_check_hostname=false")


async def test_connection_error_gives_cause_without_address() -> None:
    refused = await complaint(f"redis://127.0.0.1:{free_port()}")
    assert refused == "the node can't use Redis (connection refused)"
    missing = await complaint("unix:///no/such.sock")
    assert missing == "the node can't use Redis (its socket doesn't exist)"


@pytest.mark.slow
async def test_call_to_hanging_server_times_out(server: Valkey) -> None:
    async with open_redis(with_password(server.tcp_url)) as redis:
        async with redis_timeout():
            await redis.ping()
        with server.paused():
            # First over the open connection, then over a new one.
            for _ in range(2):
                with pytest.raises(RedisUnavailable, match="no response"):
                    async with asyncio.timeout(GENEROUS), redis_timeout():
                        await redis.ping()
        async with redis_timeout():
            assert await redis.ping()


@pytest.mark.slow
async def test_redis_timeout_context_manager_raises_after_two_seconds(monkeypatch) -> None:
    # Restore the real timeout, which conftest.py lengthens.
    monkeypatch.setattr("gossip.host.redis.client.CALL_TIMEOUT", CALL_TIMEOUT)
    with pytest.raises(RedisUnavailable, match="no response"):
        async with asyncio.timeout(GENEROUS), redis_timeout():
            await asyncio.Event().wait()


async def test_client_reconnects_to_restarted_server() -> None:
    with valkey() as server:
        async with open_redis(server.url) as redis:
            async with redis_timeout():
                await redis.ping()
            server.kill()
            with pytest.raises(RedisUnavailable):
                async with redis_timeout():
                    await redis.ping()
            server.start()
            async with redis_timeout():
                assert await redis.ping()


async def test_readonly_script_error_makes_client_reconnect(server: Valkey) -> None:
    # This is the error from a Redis 6.2 replica. In later releases, it starts with `READONLY`.
    wrapped = "ERR Error running script: @user_script: 1: -READONLY You can't write"
    async with open_redis(with_password(server.url)) as redis:
        before = await redis.client_id()
        with pytest.raises(RedisUnavailable, match="read-only replica"):
            await Script(redis, "return redis.error_reply(ARGV[1])")([], wrapped)
        assert await redis.client_id() != before


@pytest.mark.slow
async def test_sentinel_client_finds_primary_and_follows_failover(tmp_path: Path) -> None:
    nobody = free_port()
    with replicated(tmp_path, "secret") as (master, replica, sentinel):
        url = f"redis+sentinel://:secret@127.0.0.1:{nobody},127.0.0.1:{sentinel.port}/main/2"
        async with open_redis(url) as redis:
            assert await port_of(redis) == master.port
            master.kill()
            assert await port_of(redis) is None
            async with asyncio.timeout(GENEROUS):
                while await port_of(redis) != replica.port:
                    await asyncio.sleep(0.05)


async def port_of(redis: Redis) -> int | None:
    """Return the port of the server that a client reaches, or None."""
    with suppress(RedisUnavailable):
        async with redis_timeout():
            return int((await redis.config_get("port"))["port"] or 0)
    return None
