"""The view from the cache is untrusted: what is admitted must not break an answer."""

from collections import Counter
from collections.abc import Iterator
from typing import Any

import httpx
import msgspec
import pytest

from gossip.core.stats import Stats
from gossip.rpc.snapshot import parse, take
from tests.support.fake_port import NOW, FakePort

PATHS = ("/gossip/peers?status=all", "/gossip/stats", "/gossip/health", "/metrics", "/")
WRONG: tuple[object, ...] = (None, -(2**62), 2**62, 2**64, 1e308, "ws://[", [], {"a": "b"})


@pytest.fixture
async def plain(port: FakePort) -> Any:
    """A view as it comes from Redis."""
    port.know("0xa", "suspected")
    port.views[0] = msgspec.structs.replace(port.views[0], silent_since=NOW)
    port.set_overview(stats=Stats(refused=Counter({"size": 2}), last_gossip_time=NOW))
    return msgspec.json.decode(msgspec.json.encode(await take(port)))


def spoiled(value: Any) -> Iterator[Any]:
    """Yield copies, in each of which one part is wrong."""
    yield from WRONG
    if isinstance(value, dict):
        for name, part in value.items():
            yield from (value | {name: wrong} for wrong in spoiled(part))
    elif isinstance(value, list) and value:
        yield from ([wrong, *value[1:]] for wrong in spoiled(value[0]))


async def test_a_view_survives_json(plain: Any, port: FakePort) -> None:
    view = parse(plain)
    assert (view.overview, view.members) == (await port.overview(), await port.members())
    assert type(view.overview.stats.refused) is Counter


def test_a_view_of_another_release_is_refused(plain: Any) -> None:
    with pytest.raises(ValueError, match="not of this release"):
        parse(plain | {"release": "0.0.1"})


def test_a_view_with_an_address_that_is_no_http_url_is_refused(plain: Any) -> None:
    plain["members"][0]["record"]["apiEndpoint"] = "ftp://localhost"
    with pytest.raises(ValueError, match="impossible"):
        parse(plain)


def test_a_view_with_more_members_than_a_node_keeps_is_refused(plain: Any) -> None:
    with pytest.raises(ValueError, match="impossible"):
        parse(plain | {"members": plain["members"] * 20_001})


async def test_a_spoiled_view_is_refused_or_can_be_shown(
    plain: Any, port: FakePort, client: httpx.AsyncClient
) -> None:
    for wrong in spoiled(plain):
        try:
            view = parse(wrong)
        except ValueError:
            continue
        port.set_overview(**msgspec.structs.asdict(view.overview))
        port.set_vitals(**msgspec.structs.asdict(view.vitals))
        port.views = view.members
        for path in PATHS:
            assert (await client.get(path)).status_code == 200, (path, wrong)
