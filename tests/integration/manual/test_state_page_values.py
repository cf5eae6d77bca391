"""Checks the table under "Which values you can store" in docs/django/state.md."""

import re
from base64 import b64encode
from collections.abc import Callable, Iterator
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from math import inf, nan
from uuid import UUID

import pytest
from django.contrib.auth.models import User
from django.db.models import TextChoices
from pytest_django import Settings

from gossip import services
from gossip.cache import GossipCache
from gossip.constance import GossipBackend
from gossip.testing import memory_node
from tests.support.docs.manual import section

pytestmark = pytest.mark.quick


class Size(TextChoices):
    SMALL = "small"


SAMPLES: dict[str, list[object]] = {
    "`date`, `datetime`, `time`": [date(2025, 1, 2), datetime(2025, 1, 2, tzinfo=UTC), time(9)],
    "`timedelta`": [timedelta(seconds=1.5)],
    "`Decimal`, `UUID`": [Decimal("19.90"), UUID(int=1)],
    "`bytes`": [b"\xff"],
    "`tuple`": [(1, 2)],
    "`set`": [{1, 2}],
    "Dictionary with keys that aren't strings": [{42: "gold"}],
    "Integer that would be rounded": [2**53 + 1, -(2**53) - 1, 2**70 + 1],
    "Whole float, such as `2.0`": [2.0],
    "Infinity, NaN": [inf, nan],
    "`TextChoices` member": [Size.SMALL],
    "Model instance": [User(pk=1)],
}
"""The values to try for each row of the table, in the order of the rows."""
CONVERTED = {list: "A list", int: "An integer", str: "A string"}


def documented_rows() -> dict[str, list[str]]:
    """Map each name in `SAMPLES` to the cells of its row, except for the first."""
    text = section("docs/django/state.md", "Which values you can store")
    _, *rows = re.findall(r"^\| (.*) \|$", text, re.MULTILINE)
    return {name: row.split(" | ")[1:] for name, row in zip(SAMPLES, rows, strict=True)}


def outcome(write: Callable[[object], object], read: Callable[[], object], value: object) -> str:
    """Write a value, read it back, and describe the result in the table's words."""
    try:
        write(value)
    except (services.EntryFault, TypeError) as error:
        return f"`{type(error).__name__}`"
    result = read()
    if repr(result) == repr(value):
        return "Unchanged"
    if isinstance(value, dict):
        assert result == {str(name): each for name, each in value.items()}
        return "**Keys become strings**"
    assert result == (list(value) if isinstance(value, tuple) else value)
    return CONVERTED[type(result)]


def outcomes(value: object) -> list[str]:
    """Return the outcomes for the services, the cache and constance, in that order."""
    cache, constance = GossipCache("", {}), GossipBackend()
    stores = [
        (services.set, services.get_value),
        (cache.set, cache.get),
        (constance.set, constance.get),
    ]
    return [outcome(partial(write, "KEY"), partial(read, "KEY"), value) for write, read in stores]


@pytest.fixture(autouse=True)
def _site(settings: Settings) -> Iterator[None]:
    settings.CONSTANCE_CONFIG = {"KEY": (None, "")}
    with memory_node():
        yield


@pytest.mark.parametrize("row", SAMPLES)
def test_values_behave_as_documented_and_suggested_replacements_round_trip(row: str) -> None:
    *documented, advice = documented_rows()[row]
    for value in SAMPLES[row]:
        assert outcomes(value) == documented, value
        replacement = eval(advice.strip("`"), {"value": value, "b64encode": b64encode})
        assert outcomes(replacement) == ["Unchanged"] * 3, replacement


def test_services_store_frozendict_as_dictionary() -> None:
    value = frozendict(prices=[frozendict(tea=3)])
    services.set("one", value)
    services.batch([services.Write("two", value)])
    for key in "one", "two":
        assert repr(services.get_value(key)) == "{'prices': [{'tea': 3}]}"


@pytest.mark.parametrize("value", [frozendict({1: "a"}), frozendict(a=nan)])
def test_services_refuse_frozendict_that_is_not_json(value) -> None:
    with pytest.raises(services.EntryFault, match=r"must be strings|The number nan"):
        services.set("key", value)
