"""Tests for what the log says about an outage of Redis."""

from pathlib import Path

import pytest
from redis.asyncio.sentinel import MasterNotFoundError, Sentinel
from redis.exceptions import ConnectionError as RedisConnectionError
from redis.exceptions import ResponseError
from structlog.testing import capture_logs

from gossip.conf import load
from gossip.conf.backends import sentinel_options
from gossip.conf.redis_url import parse_redis_url
from gossip.host.redis.client import RedisUnavailable, redis_timeout
from gossip.host.redis.outage import RedisOutage
from gossip.runtime.engine import Engine
from tests.support.fakes.runtime_fakes import EmptyPast, memory_components
from tests.support.network.ports import free_ports


async def warning_for(error, url="redis://db"):
    """Return the event that is logged when a call to Redis raises `error`."""
    with pytest.raises(RedisUnavailable) as raised:
        async with redis_timeout():
            raise error
    with capture_logs() as logged:
        RedisOutage("lease", load({"GOSSIP_REDIS_URL": url}, Path("/"))).fail(raised.value)
    [event] = logged
    return event


@pytest.mark.parametrize(
    ("number", "cause"),
    [(111, "connection refused"), (113, "no route to its machine"), (101, "no route")],
)
async def test_warning_has_cause_and_library_text(number, cause):
    text = f"Error {number} connecting to db:6379. Connect call failed ('10.0.0.5', 6379)."
    event = await warning_for(RedisConnectionError(text))
    assert f"({cause}" in event["detail"]
    assert event["error"] == f"ConnectionError: {text}"


async def test_warning_says_writes_work_only_while_process_runs_node():
    engine = Engine(memory_components(EmptyPast()))
    await engine.prepare()
    await engine.begin()
    try:
        assert "writes still work" in (await warning_for(RedisConnectionError()))["detail"]
    finally:
        await engine.finish()
    assert "Writes fail" in (await warning_for(RedisConnectionError()))["detail"]


def test_repeated_reports_name_first_report_as_cause(monkeypatch):
    monkeypatch.setattr("gossip.host.redis.outage._recent", {}, raising=False)
    settings = load({"GOSSIP_REDIS_URL": "redis://db"}, Path("/"))
    reader, lease, writer = (RedisOutage(name, settings) for name in ("view", "lease", "view"))
    with capture_logs() as logged:
        for _ in range(2):
            reader.fail(ConnectionRefusedError(111, "Connection refused"))
            lease.fail(RedisConnectionError("Connection closed by server."))
            writer.fail(ConnectionRefusedError(111, "Connection refused"))
            for each in reader, lease, writer:
                each.recover()
    causes = [None, None, "view_failing", None, "view_recovered", "view_recovered"]
    assert [each.get("caused_by") for each in logged] == causes * 2


async def test_configured_passwords_are_hidden():
    url = "rediss+sentinel://:a%2Cb%5Cc@db/main?sentinel_password=a%2Cb%5Cc-too&ssl_password=pem"
    text = r"No master found: a,b\c and 'a,b\\c' and a,b\c-too and pem"
    event = await warning_for(MasterNotFoundError(text), url)
    assert event["error"] == "MasterNotFoundError: No master found: *** and '***' and *** and ***"


async def test_unknown_password_in_connection_options_is_hidden():
    event = await warning_for(MasterNotFoundError("Connection(password=other,db=0)"))
    assert event["error"] == "MasterNotFoundError: Connection(password=***,db=0)"


async def test_library_text_is_cut_after_password_is_hidden():
    text = f"{'x' * 275}top-secret{'x' * 1_000}"
    event = await warning_for(MasterNotFoundError(text), "redis://:top-secret@db")
    assert event["error"].endswith("x***x")
    assert len(event["error"]) == 300


@pytest.mark.parametrize("password", ["s3cret", "s3cret" * 30, "s3cret-OOM"])
async def test_arguments_that_redis_repeats_are_dropped(password):
    text = f"unknown command 'AUTH', with args beginning with: '{password[:128]}' "
    event = await warning_for(ResponseError(text), f"redis://:{password}@db")
    assert "(unknown command 'AUTH')" in event["detail"]
    assert "s3cret" not in str(event)
    # The text of this exception appears in `/readyz` and in the response to a write.
    with pytest.raises(RedisUnavailable, match=r"\(unknown command 'AUTH'\)$"):
        async with redis_timeout():
            raise ResponseError(text)


async def test_sentinel_error_has_address_and_reason():
    [port] = free_ports(1)
    url = f"redis+sentinel://127.0.0.1:{port}/main?sentinel_password=redis"
    options = sentinel_options(parse_redis_url(url))
    sentinel = Sentinel([("127.0.0.1", port)], sentinel_kwargs=options)
    with pytest.raises(MasterNotFoundError) as raised:
        await sentinel.discover_master("main")
    logged = (await warning_for(raised.value, url))["error"]
    assert f"Sentinel 127.0.0.1:{port} - " in logged
    assert f"connecting to 127.0.0.1:{port}" in logged
