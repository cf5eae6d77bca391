"""Tests of `/gossip/batch` and `/gossip/export`, mostly against a real node."""

import json
from collections.abc import Iterator
from typing import Any

import httpx2
import pytest

from gossip.api.batches import MAX_BATCH
from gossip.services import LIMITS
from tests.support.fakes.api_fixtures import client, configure, fake, long_timeouts, node
from tests.support.fakes.fake_node import FakeNode
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess

__all__ = ["client", "configure", "fake", "long_timeouts", "node"]

pytestmark = pytest.mark.quick

JSON = {"Content-Type": "application/json"}
FIRST = {"key": "refused/first", "value": 1}


@pytest.fixture(scope="module")
def http(tmp_path_factory: pytest.TempPathFactory) -> Iterator[httpx2.Client]:
    with (
        NodeProcess(free_port(), tmp_path_factory.mktemp("bulk") / "node") as node,
        httpx2.Client(base_url=f"http://localhost:{node.port}", trust_env=False) as client,
    ):
        yield client


def batch(http: httpx2.Client, *writes: Any) -> httpx2.Response:
    return http.post("/gossip/batch", json={"writes": writes})


def data(http: httpx2.Client, prefix: str) -> Any:
    return http.get("/gossip/data", params={"prefix": prefix}).json()["data"]


@pytest.mark.slow
def test_batch_applies_writes_and_deletes_and_returns_results_in_order(http: httpx2.Client) -> None:
    [old] = batch(http, {"key": "order/old", "value": 1}).json()["results"]
    answer = batch(
        http,
        {"key": "order/null", "value": None, "ttl": 60, "ifVersion": 0},
        {"key": "order/old", "delete": True, "ifVersion": old["version"]},
        {"key": "order/never", "delete": True},
    )
    assert answer.status_code == 200
    written, deleted, nothing = answer.json()["results"]
    assert written.keys() == {"key", "version", "expiresAt"}
    assert deleted["version"] > old["version"]
    assert nothing == {"key": "order/never", "version": 0}
    assert data(http, "order/") == {"order/null": None}


@pytest.mark.parametrize(
    ("write", "status"),
    [
        ({"key": "k", "value": 1, "ifVersion": 5}, 409),
        ({"key": "k", "value": 1, "ifVersion": -1}, 400),
        ({"key": "k", "value": 1, "ttl": 0}, 400),
        ({"key": "k", "value": 1, "tll": 1}, 400),
        ({"key": "k", "value": 1, "delete": True}, 400),
        ({"key": "k"}, 400),
        ({"key": "", "value": 1}, 400),
        ({"key": "k", "value": "x" * LIMITS.value}, 413),
        (FIRST, 400),
    ],
)
def test_invalid_write_fails_whole_batch_and_error_includes_key(
    http: httpx2.Client, write: dict[str, Any], status: int
) -> None:
    answer = batch(http, FIRST, write)
    assert (answer.status_code, answer.json()["key"]) == (status, write["key"])
    assert data(http, "refused/") == {}


@pytest.mark.parametrize(
    ("body", "cause"),
    [
        (b"[]", "Expected `object`"),
        (b"{}", "one of `writes`, `entries` and `check`"),
        (b'{"writes":[],"entries":[]}', "one of `writes`, `entries` and `check`"),
        (b'{"writes":[],"check":[]}', "one of `writes`, `entries` and `check`"),
        (b'{"check":[],"copies":2}', "`check` with `copies`"),
        (b'{"check":[""]}', "A key must have 1 to"),
        (b'{"writes":[{"value":1}]}', "`writes[0]`"),
        (b'{"writes":[{"key":"\xff","value":1}]}', "UTF-8"),
        (b'{"entries":[1]}', "nvalid entry"),
        *(
            pytest.param(
                b'{"writes":[{"key":"k","value":%b}]}' % (b"[" * depth + b"]" * depth),
                "nested deeper",
                id=f"depth {depth}",
            )
            for depth in (LIMITS.depth + 1, 100_000)
        ),
    ],
)
def test_malformed_batch_body_gets_400_with_explanation(
    http: httpx2.Client, body: bytes, cause: str
) -> None:
    answer = http.post("/gossip/batch", content=body, headers=JSON)
    assert answer.status_code == 400
    assert cause in answer.json()["message"]


def test_batch_dry_run_enforces_key_limit_and_writes_nothing(http: httpx2.Client) -> None:
    keys = [f"checked/{number}" for number in range(LIMITS.batch_keys)]
    answer = http.post("/gossip/batch", json={"check": keys})
    assert answer.json() == {"success": True, "foreign": [], "signaturesRequired": False}
    assert http.post("/gossip/batch", json={"check": [*keys, "more"]}).status_code == 413
    assert data(http, "checked/") == {}


def test_batch_rejects_ttl_parameter_and_if_match_header(http: httpx2.Client) -> None:
    body = {"writes": [FIRST]}
    assert http.post("/gossip/batch?ttl=1", json=body).status_code == 400
    assert http.post("/gossip/batch", json=body, headers={"If-Match": "*"}).status_code == 400


def test_batch_over_key_or_body_size_limit_gets_413(http: httpx2.Client) -> None:
    writes = [{"key": f"many/{number}", "value": 1} for number in range(LIMITS.batch_keys + 1)]
    assert batch(http, *writes).status_code == 413
    largest = json.dumps({"writes": writes[1:]}).ljust(MAX_BATCH)
    assert http.post("/gossip/batch", content=largest + " ", headers=JSON).status_code == 413
    assert data(http, "many/") == {}
    assert http.post("/gossip/batch/", content=largest, headers=JSON).status_code == 200
    assert len(data(http, "many/")) == LIMITS.batch_keys
    assert http.post("/gossip/data/gossip/batch", content=largest).status_code == 413


def test_merged_entries_come_back_in_the_export(http: httpx2.Client) -> None:
    version = batch(http, {"key": "other", "value": 1}).json()["results"][0]["version"]
    common = {"version": version, "timestamp": version - 1, "origin": "elsewhere"}
    entries = [
        {"key": "moved/a", "value": {"b": 1}, "expiresAt": version + 600_000, **common},
        {"key": "moved/gone", "deleted": True, **common},
    ]
    for newer in (2, 0):
        answer = http.post("/gossip/batch", json={"entries": entries})
        assert answer.json() == {"success": True, "newer": newer}
    export = http.get("/gossip/export?prefix=moved/")
    assert export.headers["Content-Type"] == "application/x-ndjson"
    first, *lines, last = map(json.loads, export.text.splitlines())
    assert first == {"format": "gossipnode-state", "release": 1}
    assert (lines, last) == (entries, {"entries": 2})


def test_export_rejects_limit_parameter(http: httpx2.Client) -> None:
    assert http.get("/gossip/export?limit=1").status_code == 400


async def test_export_fails_if_node_has_not_caught_up_or_has_damaged_keys(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.set_overview(damaged=1)
    assert "damaged" in (await client.get("/gossip/export")).json()["message"]
    fake.set_overview(damaged=0)
    fake.fall_behind()
    assert (await client.get("/gossip/export")).status_code == 503
