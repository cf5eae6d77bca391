"""Each method of Django's cache API, including the differences in docs/reference/cache.md."""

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
from gossip.cache import GossipCache, writes
from gossip.core.replication import quota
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


def test_cache_stores_key_in_node_unchanged_and_without_expiry_by_default(cache: Any) -> None:
    assert cache.set("flags/dark mode", True) is None
    services.set("other", {"a": 1})
    assert state() == {"flags/dark mode": True, "other": {"a": 1}}
    assert cache.get("other") == {"a": 1}
    assert ttl("flags/dark mode") is None


def test_frozendict_is_read_back_as_dictionary(cache: Any) -> None:
    cache.set("k", frozendict(a=[frozendict(b=1)]))
    assert cache.get("k") == {"a": [{"b": 1}]}


def test_get_returns_default_for_missing_key(cache: Any) -> None:
    assert cache.get("k") is None
    assert cache.get("k", "default") == "default"
    assert cache.has_key("k") is False


def test_stored_none_is_not_treated_as_cache_miss(cache: Any) -> None:
    cache.set("k", None)
    assert cache.get("k", MISSING) is None
    assert cache.has_key("k") is True
    assert cache.get_many(["k"]) == {"k": None}
    assert cache.get_or_set("k", 1) is None
    assert cache.add("k", 1) is False
    assert cache.touch("k", 5) is True
    assert cache.incr_version("k") == 2
    assert cache.delete("k", version=2) is True


def test_in_operator_reports_whether_key_exists(node: None) -> None:
    cache = GossipCache("", {})
    cache.set("k", None)
    assert "k" in cache
    assert "other" not in cache


def test_get_returns_equal_but_independent_copy_of_value(cache: Any) -> None:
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
        *({SafeString("a"): 1}, msgspec.Raw(b"1"), 2.0**60, [-(2.0**60)]),
    ],
    ids=lambda value: type(value).__name__,
)
def test_value_that_does_not_survive_json_round_trip_raises_type_error(
    cache: Any, value: Any
) -> None:
    for write in cache.set, cache.add, cache.get_or_set:
        with pytest.raises(TypeError, match="GossipCache stores JSON"):
            write("k", value)
    with pytest.raises(TypeError, match="GossipCache stores JSON"):
        cache.set_many({**dict.fromkeys(range(BATCH), 1), "k": value})
    assert state() == {}


def test_too_large_or_too_deeply_nested_value_raises_entry_fault(cache: Any) -> None:
    endless: list[Any] = []
    endless.append(endless)
    for value in "x" * (services.LIMITS.value - 1), nested(33), endless:
        with pytest.raises(services.EntryFault):
            cache.set("k", value)


def test_keys_are_validated_by_node_limits_instead_of_memcached_limits(cache: Any) -> None:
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
def test_timeout_argument_sets_entry_ttl(
    make: Any, timeout: float | None, expected: float | None
) -> None:
    cache = make(TIMEOUT=700)
    cache.set("set", 1, timeout)
    cache.add("add", 1, timeout)
    cache.get_or_set("get_or_set", 1, timeout)
    cache.set_many({"set_many": 1}, timeout)
    cache.set("touch", 1)
    assert cache.touch("touch", timeout) is True
    assert [ttl(key) for key in state()] == [expected] * 5


@pytest.mark.parametrize(("setting", "expected"), [(60, 60), ("60", 60), (60.5, 60.5)])
def test_default_timeout_comes_from_timeout_setting(
    make: Any, setting: Any, expected: float
) -> None:
    cache = make(TIMEOUT=setting)
    cache.set("set", 1)
    cache.set("touch", 1, None)
    cache.touch("touch")
    assert ttl("set") == ttl("touch") == expected


@pytest.mark.parametrize("timeout", [0, -1, -0.5])
def test_zero_or_negative_timeout_expires_key_immediately(cache: Any, timeout: float) -> None:
    cache.set_many({"set": 1, "many": 1, "touch": 1, "kept": 1})
    cache.set("set", 2, timeout)
    assert cache.set_many({"many": 2, "new": 2}, timeout) == []
    assert cache.touch("touch", timeout) is True
    assert cache.add("new", 2, timeout) is True
    assert cache.add("kept", 2, timeout) is False
    assert cache.get_or_set("new", 3, timeout) == 3
    assert state() == {"kept": 1}


def test_every_method_treats_expired_key_as_missing(cache: Any) -> None:
    cache.set("k", 1, 0.01)
    eventually(lambda: not cache.has_key("k"))
    assert cache.get_many(["k"]) == {}
    assert (cache.touch("k"), cache.delete("k")) == (False, False)
    for call in cache.incr, cache.decr, cache.incr_version, cache.decr_version:
        with pytest.raises(ValueError, match="Key 'k' not found"):
            call("k")
    assert cache.add("k", 2) is True
    assert state() == {"k": 2}


def test_add_does_not_overwrite_existing_key(cache: Any) -> None:
    assert (cache.add("k", 1), cache.add("k", 2)) == (True, False)
    assert cache.get("k") == 1


def test_get_or_set_calls_default_only_on_cache_miss(cache: Any) -> None:
    assert cache.get_or_set("k", lambda: 1) == 1
    assert cache.get_or_set("k", lambda: pytest.fail("called")) == 1


def test_delete_returns_whether_key_existed(cache: Any) -> None:
    cache.set("k", 1)
    assert (cache.delete("k"), cache.delete("k")) == (True, False)


def test_deleting_missing_keys_writes_tombstones(cache: Any) -> None:
    assert cache.delete("a") is False
    cache.delete_many(["b", "c"])
    cache.set("d", 1, timeout=0)
    cache.set_many({"e": 1}, timeout=0)
    assert cache.touch("f", 0) is False
    stored = [entry for part in services.slices(tombstones=True) for entry in part]
    assert [(entry.key, entry.deleted) for entry in stored] == [(key, True) for key in "abcdef"]


def test_keys_with_values_are_deleted_even_if_quota_refuses_missing_keys(
    cache: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(quota, "_FOR_MISSING_KEYS", 0)
    cache.set_many({"first": 1, "last": 2, "kept": 3})
    with pytest.raises(services.WriteRefused, match="the delete of 'missing' can't be stored"):
        cache.delete("missing")
    with pytest.raises(services.WriteRefused, match="the delete of '0' can't be stored"):
        cache.delete_many(["first", *map(str, range(BATCH)), "last"])
    assert state() == {"kept": 3}


def test_set_many_accepts_more_than_one_megabyte(cache: Any) -> None:
    data = dict.fromkeys("abcdefghi", "x" * 131_000)
    cache.set_many(data)
    assert state() == data


def test_bulk_methods_handle_more_keys_than_batch_limit(cache: Any) -> None:
    data = {number: [number] for number in range(BATCH + 1)}
    assert cache.set_many(data) == cache.set_many({}) == []
    assert cache.get_many(iter([*data, "absent"])) == data
    assert cache.delete_many(iter([*range(1, BATCH + 1), 1, "absent"])) is None
    assert state() == {"0": [0]}


def test_incr_and_decr_return_new_value(cache: Any) -> None:
    cache.set("k", 1)
    assert [cache.incr("k"), cache.incr("k", 10), cache.decr("k"), cache.decr("k", 20)] == [
        *(2, 12, 11, -9)
    ]
    assert cache.get("k") == -9


@pytest.mark.parametrize("timeout", [None, 60])
def test_incr_preserves_exact_expiry_time(make: Any, timeout: int | None) -> None:
    cache = make(TIMEOUT=5)
    cache.set("k", 0, timeout)
    expires_at = services.get("k").expires_at
    for _ in range(50):
        cache.incr("k")
    assert services.get("k").expires_at == expires_at


@pytest.mark.parametrize("value", [None, "1", True, [1], 2**53 - 1])
def test_incr_raises_type_error_for_non_number_or_overflow(cache: Any, value: Any) -> None:
    cache.set("k", value)
    with pytest.raises(TypeError):
        cache.incr("k")
    assert state() == {"k": value}


@pytest.mark.parametrize("value", [2.0**53, 1e18, 1e21, 2.0**80])
def test_large_float_is_stored_if_it_reads_back_equal(cache, value):
    cache.set("k", value)
    assert cache.get("k") == value


@pytest.mark.parametrize(
    ("start", "delta"), [(0, 2**53 + 1), (1 - 2**53, -2), (1e18, 1), (0, 2.0**60)]
)
def test_incr_keeps_value_if_result_would_be_rounded(cache, start, delta):
    cache.set("k", start)
    with pytest.raises(TypeError, match="as a string"):
        cache.incr("k", delta)
    assert cache.get("k") == start


def test_incr_add_and_get_or_set_are_atomic_across_threads(cache: Any) -> None:
    cache.set("count", 0)
    with ThreadPoolExecutor(8) as threads:
        counts = list(threads.map(lambda _: cache.incr("count"), range(100)))
        added = list(threads.map(lambda number: cache.add("added", number), range(20)))
        got = set(threads.map(lambda number: cache.get_or_set("got", number), range(20)))
    assert sorted(counts) == list(range(1, 101))
    assert (added.count(True), added.index(True)) == (1, cache.get("added"))
    assert got == {cache.get("got")}


def test_methods_accept_version_argument(make: Any) -> None:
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


def test_key_with_version_like_prefix_does_not_collide_with_versioned_key(cache: Any) -> None:
    cache.set("k", "versioned", version=2)
    cache.set(":2:k", "plain")
    assert (cache.get("k", version=2), cache.get(":2:k")) == ("versioned", "plain")


def test_incr_version_moves_value_and_keeps_remaining_ttl(cache: Any) -> None:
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
def test_key_prefix_version_and_key_function_determine_entry_key(
    make: Any, params: Any, key: str
) -> None:
    make(**params).set("k", 1)
    assert state() == {key: 1}


@pytest.mark.parametrize("params", [{}, {"KEY_FUNCTION": default_key_func}])
def test_clear_deletes_all_versions_under_key_prefix_and_nothing_else(
    make: Any, params: Any
) -> None:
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
def test_clear_raises_unless_keys_start_with_prefix_and_separator(make: Any, params: Any) -> None:
    cache = make(**params)
    cache.set("k", 1)
    with pytest.raises(ImproperlyConfigured, match="KEY_PREFIX"):
        cache.clear()
    assert cache.get("k") == 1


@pytest.mark.parametrize(
    "params",
    [
        {},
        {"KEY_FUNCTION": default_key_func},
        {"KEY_FUNCTION": lambda key, prefix, _: f"{prefix}/{key.encode().hex()}.json"},
    ],
)
def test_clear_keeps_constance_settings(make: Any, params: Any, settings: Any) -> None:
    settings.CONSTANCE_CONFIG = {"SALE": (False, "")}
    cache = make(KEY_PREFIX="shop", **params)
    cache.set("constance/SALE", True)
    saved = state()
    cache.set_many({"k": 1, "users/constance/avatar": 1})
    cache.clear()
    assert state() == saved


def test_clear_keeps_constance_settings_of_other_releases_and_tenants(
    make: Any, settings: Any
) -> None:
    settings.CONSTANCE_CONFIG = {"SALE": (False, "")}
    saved = {"shop/constance/NEWER": 1, "shop/tenant/constance/SALE": 1}
    make().set_many(saved)
    make(KEY_PREFIX="shop").clear()
    assert state() == saved


def test_unconfirmed_batch_does_not_stop_later_batches(make: Any, monkeypatch: Any) -> None:
    write = writes.batch

    async def unconfirmed(part, copies):
        await write(part, copies)
        if len(part) == BATCH:
            raise services.WriteUnconfirmed(1)

    monkeypatch.setattr(writes, "batch", unconfirmed)
    cache, data = make(KEY_PREFIX="shop"), dict.fromkeys(range(BATCH + 1), 1)
    for delete in cache.clear, lambda: cache.delete_many(data):
        with pytest.raises(services.WriteUnconfirmed):
            cache.set_many(data)
        assert len(state()) == len(data)
        with pytest.raises(services.WriteUnconfirmed):
            delete()
        assert state() == {}


def test_clear_error_warns_that_new_prefix_hides_existing_data(make: Any) -> None:
    with pytest.raises(ImproperlyConfigured, match=r"hides .* existing keys.*-constance settings"):
        make().clear()


def test_cache_still_works_after_close(cache: Any) -> None:
    cache.set("k", 1)
    cache.close(signal=None)
    assert cache.get("k") == 1
