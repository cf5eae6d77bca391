"""Tests for what the log says about an outage of Redis."""

from pathlib import Path

import pytest
from redis.asyncio.sentinel import MasterNotFoundError
from redis.exceptions import ConnectionError as RedisConnectionError
from structlog.testing import capture_logs

from gossip.conf import load
from gossip.host.redis.client import RedisUnavailable, redis_timeout
from gossip.host.redis.outage import RedisOutage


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
