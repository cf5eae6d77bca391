"""System checks for third-party apps and `RedisChannelLayer` in a site that has a node."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
import redis
from channels_redis.core import RedisChannelLayer
from django.core.checks import run_checks
from pytest_django import Settings

from tests.support.child_process import ROOT, clean_environment, run_python
from tests.support.docs.manual import python_files
from tests.support.servers.redis_server import valkey

OURS = {"BACKEND": "gossip.cache.GossipCache"}
LOCAL = {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}


def warnings(check: str) -> list[str]:
    return [f"{it.msg} {it.hint}" for it in run_checks(tags=["gossip"]) if it.id == check]


DATABASE = {"CONSTANCE_BACKEND": "constance.backends.database.DatabaseBackend"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("app", "default", "given", "named"),
    [
        ("waffle", OURS, {}, "WAFFLE_CACHE_NAME"),
        ("waffle", LOCAL, {"WAFFLE_CACHE_NAME": "gossip"}, "WAFFLE_CACHE_NAME"),
        ("waffle", LOCAL, {}, None),
        ("waffle", OURS, {"WAFFLE_CACHE_NAME": "local"}, None),
        (
            "constance",
            LOCAL,
            DATABASE | {"CONSTANCE_DATABASE_CACHE_BACKEND": "gossip"},
            "CONSTANCE",
        ),
        ("constance", OURS, DATABASE | {"CONSTANCE_DATABASE_CACHE_BACKEND": None}, None),
        ("constance", OURS, DATABASE, None),
        ("constance", LOCAL, {"CONSTANCE_DATABASE_CACHE_BACKEND": "gossip"}, None),
        (None, OURS, DATABASE | {"CONSTANCE_DATABASE_CACHE_BACKEND": "gossip"}, None),
    ],
)
def test_waffle_or_constance_using_gossip_cache_causes_warning(
    tmp_path: Path, app: str | None, default: object, given: dict[str, Any], named: str | None
) -> None:
    caches = {"default": default, "gossip": OURS, "local": LOCAL}
    output = checked(tmp_path, app, given | {"CACHES": caches})
    assert output.count("gossip.W007") == bool(named)
    assert named is None or f"Set {named}" in output


@pytest.mark.slow
@pytest.mark.parametrize("app", ["cachalot", "dbbackup"])
@pytest.mark.parametrize(
    ("chosen", "warns"),
    [(None, True), ("supported_only", True), (["default", "gossip"], True), (["default"], False)],
)
def test_cachalot_or_dbbackup_using_node_database_causes_warning(
    tmp_path: Path, app: str, chosen: object, warns: bool
) -> None:
    name = f"{app.upper()}_DATABASES"
    own = {"DATABASES": {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}}
    output = checked(tmp_path, app, own | ({name: chosen} if chosen else {}))
    assert output.count("gossip.W009") == output.count(f"Set {name} = ['default']") == warns


def checked(tmp_path: Path, app: str | None, given: dict[str, Any]) -> str:
    """Return the output of `check`, run in a subprocess because models can't be unregistered."""
    given = given | {
        "INSTALLED_APPS": ["django.contrib.auth", "django.contrib.contenttypes", "gossip"]
        + ([app] if app else []),
    }
    (tmp_path / "shop.py").write_text(f"globals().update({given!r})")
    env = clean_environment(DJANGO_SETTINGS_MODULE="shop", PYTHONPATH=f"{ROOT}:{tmp_path}")
    return run_python("-m", "django", "check", cwd=tmp_path, env=env, warm=True).stderr


LISTS = "channels_redis.core.RedisChannelLayer"
URL = "redis://:secret@localhost:6379"
SENTINEL = {"sentinels": [("localhost", 26379)], "master_name": "main"}
BY_DEFAULT = [0] if redis.VERSION >= (8,) else []


@pytest.mark.parametrize(
    ("hosts", "faulty"),
    [
        (None, BY_DEFAULT),
        ([URL], BY_DEFAULT),
        (["rediss://localhost"], BY_DEFAULT),
        (["unix:///run/redis.sock"], BY_DEFAULT),
        ([("localhost", 6379)], BY_DEFAULT),
        ([{"address": URL}], BY_DEFAULT),
        ([{"host": "localhost", "port": 6379}], BY_DEFAULT),
        ([SENTINEL], BY_DEFAULT),
        ([SENTINEL | {"sentinel_kwargs": {"socket_timeout": 10}}], BY_DEFAULT),
        ([SENTINEL | {"socket_timeout": 10, "sentinel_kwargs": {"socket_timeout": 1}}], []),
        ([f"{URL}?socket_timeout=10"], []),
        ([{"address": URL, "socket_timeout": None}], []),
        ([{"host": "localhost", "socket_timeout": 10}], []),
        ([{"address": URL, "socket_timeout": 5}], [0]),
        ([{"address": f"{URL}?socket_timeout=2", "socket_timeout": 10}], [0]),
        ([f"{URL}?socket_timeout=10", f"{URL}?socket_timeout=1"], [1]),
        # These hosts are invalid, but the channel layer reports that itself.
        (URL, []),
        (["http://localhost"], []),
    ],
)
def test_redis_layer_host_with_short_socket_timeout_causes_warning(
    settings: Settings, hosts: object, faulty: list[int]
) -> None:
    settings.CHANNEL_LAYERS = {"chat": {"BACKEND": LISTS, "CONFIG": {"hosts": hosts}}}
    for index, text in zip(faulty, warnings("gossip.W008"), strict=True):
        assert f"hosts[{index}]" in text
        assert "socket_timeout" in text
        assert "secret" not in text


@pytest.mark.parametrize(
    "backend", ["channels_redis.pubsub.RedisPubSubChannelLayer", "missing.Layer"]
)
def test_other_channel_layers_cause_no_socket_timeout_warning(
    settings: Settings, backend: str
) -> None:
    settings.CHANNEL_LAYERS = {"default": {"BACKEND": backend, "CONFIG": {"hosts": [URL]}}}
    assert warnings("gossip.W008") == []


@pytest.mark.full
async def test_socket_timeout_warning_appears_only_if_idle_redis_layer_really_times_out(
    settings: Settings,
) -> None:
    async def fails(host: object) -> bool:
        layer = RedisChannelLayer([host])
        receiving = asyncio.create_task(layer.receive(await layer.new_channel()))
        await asyncio.wait([receiving], timeout=12)
        receiving.cancel()
        [outcome] = await asyncio.gather(receiving, return_exceptions=True)
        await layer.close_pools()
        assert isinstance(outcome, redis.TimeoutError | asyncio.CancelledError), outcome
        return isinstance(outcome, redis.TimeoutError)

    def is_warned_of(host: object) -> bool:
        settings.CHANNEL_LAYERS = {"default": {"BACKEND": LISTS, "CONFIG": {"hosts": [host]}}}
        return bool(warnings("gossip.W008"))

    manual: dict[str, Any] = {}
    exec(python_files("docs/django/consumers.md", "settings.py")[-1], manual)
    [cured] = manual["CHANNEL_LAYERS"]["default"]["CONFIG"]["hosts"]
    with valkey() as server:
        url = server.tcp_url
        hosts = [cured | {"address": url}, {"address": url, "socket_timeout": 2}, url]
        failed = await asyncio.gather(*map(fails, hosts))
    assert failed == [is_warned_of(host) for host in hosts] == [False, True, bool(BY_DEFAULT)]
