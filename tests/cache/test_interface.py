"""Django's cache interface, method by method, and the differences in docs/reference/cache.md."""

import math
from collections import OrderedDict
from concurrent.futures import ThreadPoolExecutor
from datetime import date
from decimal import Decimal
from http import HTTPStatus
from typing import Any

import msgspec
import pytest
from django.core.cache import InvalidCacheKey
from django.core.cache.backends.base import default_key_func
from django.core.exceptions import ImproperlyConfigured
from django.utils.safestring import SafeString

from gossip import services
from gossip.cache import GossipCache
from tests.support.waiting import eventually

MISSING = object()

BATCH = services.LIMITS.batch_keys


def state() -> dict[str, Any]:
    return {entry.key: entry.data for entry in services.entries()}


def ttl(key: str) -> float | None:
    entry = services.get(key)
    return entry.expires_at and (entry.expires_at - entry.timestamp) / 1000


def nested(depth: int) -> Any:
    return 0 if depth == 0 else [nested(depth - 1)]


def test_a_key_is_the_key_of_the_state_and_does_not_expire(cache: Any) -> None:
    assert cache.set("flags/dark mode", True) is None
    services.set("other", {"a": 1})
    assert state() == {"flags/dark mode": True, "other": {"a": 1}}
    assert cache.get("other") == {"a": 1}
    assert ttl("flags/dark mode") is None


def test_a_miss_returns_the_default(cache: Any) -> None:
    assert cache.get("k") is None
    assert cache.get("k", "default") == "default"
    assert cache.has_key("k") is False


def test_a_stored_none_is_no_miss(cache: Any) -> None:
    cache.set("k", None)
    assert cache.get("k", MISSING) is None
    assert cache.has_key("k") is True
    assert cache.get_many(["k"]) == {"k": None}
    assert cache.get_or_set("k", 1) is None
    assert cache.add("k", 1) is False
    assert cache.touch("k", 5) is True
    assert cache.incr_version("k") == 2
    assert cache.delete("k", version=2) is True


def test_the_in_operator(node: None) -> None:
    cache = GossipCache("", {})
    cache.set("k", None)
    assert ("k" in cache, "other" in cache) == (True, False)


def test_values_come_back_equal_and_as_copies(cache: Any) -> None:
    value = {"": [None, True, -(2**53 - 1), 0.1, 1e300, "ü\0"], "deep": nested(31)}
    cache.set("k", value)
    cache.get("k").clear()
    assert repr(cache.get("k")) == repr(value)
    cache.set("k", 2.0)
    assert repr(cache.get("k")) == "2"


@pytest.mark.parametrize(
    "value",
    [
        *((1, 2), {1: "a"}, {"a": [(1,)]}, math.nan, [math.inf], 2**53, b"a", {1}, "\ud800"),
        *(date(2020, 1, 1), Decimal(1), HTTPStatus.OK, SafeString("a"), OrderedDict()),
        *({SafeString("a"): 1}, msgspec.Raw(b"1")),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_value_that_json_would_change_is_a_type_error(cache: Any, value: Any) -> None:
    for write in cache.set, cache.add, cache.get_or_set:
        with pytest.raises(TypeError, match="GossipCache stores JSON"):
            write("k", value)
    with pytest.raises(TypeError, match="GossipCache stores JSON"):
        cache.set_many({**dict.fromkeys(range(BATCH), 1), "k": value})
    assert state() == {}


def test_a_value_beyond_the_limits_is_refused(cache: Any) -> None:
    endless: list[Any] = []
    endless.append(endless)
    for value in "x" * (services.LIMITS.value - 1), nested(33), endless:
        with pytest.raises(services.EntryFault):
            cache.set("k", value)


def test_keys_have_the_limits_of_the_state_not_those_of_memcached(cache: Any) -> None:
    cache.set(" " * 512, 1)
    cache.set(7, 2)
    assert state() == {" " * 512: 1, "7": 2}
    for key in "", "x" * 513, "\ud800":
        for call in cache.get, cache.delete, cache.touch, cache.incr, lambda k: cache.set(k, 1):
            with pytest.raises(InvalidCacheKey):
                call(key)


@pytest.mark.parametrize(
    ("timeout", "expected"),
    [(None, None), (30, 30), (100.25, 100.25), (math.inf, services.LONGEST_TTL)],
)
def test_a_timeout_is_the_ttl(make: Any, timeout: float | None, expected: float | None) -> None:
    cache = make(TIMEOUT=7)
    cache.set("set", 1, timeout)
    cache.add("add", 1, timeout)
    cache.get_or_set("get_or_set", 1, timeout)
    cache.set_many({"set_many": 1}, timeout)
    cache.set("touch", 1)
    assert cache.touch("touch", timeout) is True
    assert [ttl(key) for key in state()] == [expected] * 5


@pytest.mark.parametrize(("setting", "expected"), [(60, 60), ("60", 60), (60.5, 60.5)])
def test_the_default_timeout_is_that_of_the_alias(make: Any, setting: Any, expected: float) -> None:
    cache = make(TIMEOUT=setting)
    cache.set("set", 1)
    cache.set("touch", 1, None)
    cache.touch("touch")
    assert ttl("set") == ttl("touch") == expected


@pytest.mark.parametrize("timeout", [0, -1, -0.5])
def test_a_timeout_of_zero_or_less_expires_at_once(cache: Any, timeout: float) -> None:
    cache.set_many({"set": 1, "many": 1, "touch": 1, "kept": 1})
    cache.set("set", 2, timeout)
    assert cache.set_many({"many": 2, "new": 2}, timeout) == []
    assert cache.touch("touch", timeout) is True
    assert cache.add("new", 2, timeout) is True
    assert cache.add("kept", 2, timeout) is False
    assert cache.get_or_set("new", 3, timeout) == 3
    assert state() == {"kept": 1}


def test_an_expired_key_is_absent_for_every_method(cache: Any) -> None:
    cache.set("k", 1, 0.01)
    eventually(lambda: not cache.has_key("k"))
    assert cache.get_many(["k"]) == {}
    assert (cache.touch("k"), cache.delete("k")) == (False, False)
    for call in cache.incr, cache.decr, cache.incr_version, cache.decr_version:
        with pytest.raises(ValueError, match="Key 'k' not found"):
            call("k")
    assert cache.add("k", 2) is True
    assert state() == {"k": 2}


def test_add_writes_only_a_new_key(cache: Any) -> None:
    assert (cache.add("k", 1), cache.add("k", 2)) == (True, False)
    assert cache.get("k") == 1


def test_get_or_set_calls_the_default_only_at_a_miss(cache: Any) -> None:
    assert cache.get_or_set("k", lambda: 1) == 1
    assert cache.get_or_set("k", lambda: pytest.fail("called")) == 1


def test_delete_says_whether_there_was_a_value(cache: Any) -> None:
    cache.set("k", 1)
    assert (cache.delete("k"), cache.delete("k")) == (True, False)


def test_deleting_missing_keys_writes_no_tombstones(cache: Any) -> None:
    cache.delete("a")
    cache.delete_many(["b", "c"])
    cache.set("d", 1, timeout=0)
    cache.set_many({"e": 1}, timeout=0)
    assert list(services.slices(tombstones=True)) == []


def test_set_many_takes_more_than_a_megabyte(cache: Any) -> None:
    data = dict.fromkeys("abcdefghi", "x" * 131_000)
    cache.set_many(data)
    assert state() == data


def test_many_keys_at_once(cache: Any) -> None:
    data = {number: [number] for number in range(BATCH + 1)}
    assert cache.set_many(data) == cache.set_many({}) == []
    assert cache.get_many(iter([*data, "absent"])) == data
    assert cache.delete_many(iter([*range(1, BATCH + 1), 1, "absent"])) is None
    assert state() == {"0": [0]}


def test_incr_and_decr_return_the_new_number(cache: Any) -> None:
    cache.set("k", 1)
    assert [cache.incr("k"), cache.incr("k", 10), cache.decr("k"), cache.decr("k", 20)] == [
        *(2, 12, 11, -9)
    ]
    assert cache.get("k") == -9


@pytest.mark.parametrize("timeout", [None, 60])
def test_incr_keeps_the_expiry_to_the_millisecond(make: Any, timeout: int | None) -> None:
    cache = make(TIMEOUT=5)
    cache.set("k", 0, timeout)
    expires_at = services.get("k").expires_at
    for _ in range(50):
        cache.incr("k")
    assert services.get("k").expires_at == expires_at


@pytest.mark.parametrize("value", [None, "1", True, [1], 2**53 - 1])
def test_incr_refuses_what_it_cannot_count(cache: Any, value: Any) -> None:
    cache.set("k", value)
    with pytest.raises(TypeError):
        cache.incr("k")
    assert state() == {"k": value}


def test_concurrent_callers_count_each_once_and_agree_on_one_value(cache: Any) -> None:
    cache.set("count", 0)
    with ThreadPoolExecutor(8) as threads:
        counts = list(threads.map(lambda _: cache.incr("count"), range(100)))
        added = list(threads.map(lambda number: cache.add("added", number), range(20)))
        got = set(threads.map(lambda number: cache.get_or_set("got", number), range(20)))
    assert sorted(counts) == list(range(1, 101))
    assert (added.count(True), added.index(True)) == (1, cache.get("added"))
    assert got == {cache.get("got")}


def test_every_method_takes_a_version(make: Any) -> None:
    cache = make()
    cache.set("k", "first")
    assert cache.add("k", 1, version=2) is True
    assert cache.incr("k", 2, version=2) == cache.decr("k", version=2) + 1 == 3
    assert cache.touch("k", 60, version=2) is True
    assert cache.get_or_set("k", 9, version=2) == make(VERSION=2).get("k") == 2
    cache.set_many({"a": 1, "b": 1}, version=0)
    cache.set("c", 1, version=0)
    assert cache.get_many(["a", "k"], version=0) == {"a": 1}
    assert cache.delete("a", version=0) is True
    cache.delete_many(["b"], version=0)
    assert cache.has_key("c", version=0) is True
    assert state() == {"k": "first", ":2:k": 2, ":0:c": 1}
    assert ttl("k") is None


def test_no_key_collides_with_the_version_of_another(cache: Any) -> None:
    cache.set("k", "versioned", version=2)
    cache.set(":2:k", "plain")
    assert (cache.get("k", version=2), cache.get(":2:k")) == ("versioned", "plain")


def test_incr_version_moves_the_value_with_its_remaining_time(cache: Any) -> None:
    cache.set("k", [1], 3600)
    assert cache.incr_version("k", 2) == 3
    assert state() == {":3:k": [1]}
    assert cache.decr_version("k", version=3) == 2
    assert cache.incr_version("k", 0, version=2) == 2
    assert state() == {":2:k": [1]}
    assert 0 < ttl(":2:k") < 3601


@pytest.mark.parametrize(
    ("params", "key"),
    [
        ({"KEY_PREFIX": "shop"}, "shop/k"),
        ({"KEY_PREFIX": "shop/"}, "shop/k"),
        ({"KEY_PREFIX": "shop", "VERSION": "beta"}, "shop/:beta:k"),
        ({"KEY_PREFIX": "shop", "KEY_FUNCTION": default_key_func}, "shop:1:k"),
        ({"KEY_FUNCTION": "django.core.cache.backends.base.default_key_func"}, ":1:k"),
    ],
)
def test_the_settings_of_the_alias_make_the_key(make: Any, params: Any, key: str) -> None:
    make(**params).set("k", 1)
    assert state() == {key: 1}


@pytest.mark.parametrize("params", [{}, {"KEY_FUNCTION": default_key_func}])
def test_clear_deletes_all_versions_below_the_prefix_and_no_more(make: Any, params: Any) -> None:
    others = {"shop": 1, "shopping/k": 1, "shop.k": 1, "k": 1}
    make().set_many(others)
    cache = make(KEY_PREFIX="shop", **params)
    cache.set_many(dict.fromkeys(range(BATCH + 1), 1))
    cache.set("k", 1, version=2)
    assert cache.clear() is None
    assert state() == others


@pytest.mark.parametrize(
    "params",
    [
        {},
        {"KEY_FUNCTION": default_key_func},
        {"KEY_PREFIX": "shop", "KEY_FUNCTION": lambda key, prefix, _: f"{prefix}{key}"},
        {"KEY_PREFIX": "shop", "KEY_FUNCTION": lambda key, *_: key},
    ],
)
def test_clear_refuses_without_a_prefix_and_its_separator(make: Any, params: Any) -> None:
    cache = make(**params)
    cache.set("k", 1)
    with pytest.raises(ImproperlyConfigured, match="KEY_PREFIX"):
        cache.clear()
    assert cache.get("k") == 1


def test_the_cache_works_after_close(cache: Any) -> None:
    cache.set("k", 1)
    cache.close(signal=None)
    assert cache.get("k") == 1
