"""Tests of parsing the view, a cached snapshot of the node's status and members.

The cache isn't trusted, so any view that passes validation must be safe to render.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Any

import httpx2
import msgspec
import pytest

from gossip.core.stats import Stats
from gossip.rpc.snapshot import parse, take
from tests.support.fakes.fake_node import NOW, FakeNode

PATHS = ("/gossip/peers?status=all", "/gossip/stats", "/gossip/health", "/metrics", "/")
WRONG: tuple[object, ...] = (None, -(2**62), 2**62, 2**64, 1e308, "ws://[", [], {"a": "b"})


@pytest.fixture
async def plain(fake: FakeNode) -> Any:
    """A snapshot of the node's status and members, as decoded from the JSON in Redis."""
    fake.know("0xa", "suspected")
    fake.views[0] = msgspec.structs.replace(fake.views[0], silent_since=NOW)
    fake.set_overview(stats=Stats(refused=Counter({"size": 2}), last_gossip_time=NOW))
    return msgspec.json.decode(msgspec.json.encode(await take(fake)))


def spoiled(value: Any) -> Iterator[Any]:
    """Yield copies of a JSON value, each with one part replaced by an invalid value."""
    yield from WRONG
    if isinstance(value, dict):
        for name, part in value.items():
            yield from (value | {name: wrong} for wrong in spoiled(part))
    elif isinstance(value, list) and value:
        yield from ([wrong, *value[1:]] for wrong in spoiled(value[0]))


async def test_cached_view_round_trips_through_json(plain: Any, fake: FakeNode) -> None:
    view = parse(plain)
    assert (view.overview, view.members) == (await fake.overview(), await fake.members())
    assert type(view.overview.stats.refused) is Counter


def test_cached_view_from_another_release_is_rejected(plain: Any) -> None:
    with pytest.raises(ValueError, match="wasn't written by gossipnode"):
        parse(plain | {"release": "0.0.1"})


def test_cached_view_with_non_http_endpoint_is_rejected(plain: Any) -> None:
    plain["members"][0]["record"]["apiEndpoint"] = "ftp://localhost"
    with pytest.raises(ValueError, match="impossible"):
        parse(plain)


def test_cached_view_over_member_limit_is_rejected(plain: Any) -> None:
    with pytest.raises(ValueError, match="impossible"):
        parse(plain | {"members": plain["members"] * 20_001})


@pytest.mark.slow
async def test_corrupt_cached_view_is_rejected_or_renders_without_error(
    plain: Any, fake: FakeNode, client: httpx2.AsyncClient
) -> None:
    for wrong in spoiled(plain):
        try:
            view = parse(wrong)
        except ValueError:
            continue
        fake.set_overview(**msgspec.structs.asdict(view.overview))
        fake.set_vitals(**msgspec.structs.asdict(view.vitals))
        fake.views = view.members
        for path in PATHS:
            assert (await client.get(path)).status_code == 200, (path, wrong)
