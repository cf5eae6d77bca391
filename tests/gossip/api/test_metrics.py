"""`GET /metrics`."""

import json
import re
import time
from collections import Counter

import httpx2
import msgspec
import pytest
from prometheus_client.parser import text_string_to_metric_families

from gossip.core.stats import Stats
from gossip.runtime.instruments import Histogram
from tests.support.child_process import ROOT, run_python
from tests.support.fakes.fake_node import FakeNode
from tests.support.system import needs_proc

RENAMED_FIELDS = {
    **dict.fromkeys(("totalPeers", "activePeers", "suspectedPeers"), "gossip_members"),
    "lastGossipTime": "gossip_last_round_timestamp_seconds",
}
"""Fields of `/gossip/stats` whose metric names can't be derived from the field names."""
METRIC_SUFFIXES = ("", "_total", "_seconds", "_bytes", "_ratio")


async def samples(client: httpx2.AsyncClient) -> dict[tuple[str, str], float]:
    """Fetch `/metrics`, keyed by metric name and label value ("" unless there is one label)."""
    response = await client.get("/metrics")
    assert response.status_code == 200
    assert response.headers["Content-Type"] == "text/plain; version=0.0.4; charset=utf-8"
    return {
        (sample.name, "".join(sample.labels.values()) if len(sample.labels) == 1 else ""): (
            sample.value
        )
        for family in text_string_to_metric_families(response.text)
        for sample in family.samples
    }


async def test_every_number_in_stats_has_metric(client: httpx2.AsyncClient, fake: FakeNode) -> None:
    fake.set_overview(stats=Stats(refused=Counter({"json": 1})))
    found = {name for name, _ in await samples(client)}
    for field, value in (await client.get("/gossip/stats")).json()["stats"].items():
        if field not in RENAMED_FIELDS and isinstance(value, str | list | None):
            continue
        name = "gossip_" + re.sub("([A-Z])", r"_\1", field).lower().removeprefix("gossip_")
        name = RENAMED_FIELDS.get(field, name)
        assert any(name + suffix in found for suffix in METRIC_SUFFIXES), (
            f"/gossip/stats has the field {field}. Declare it in gossip/api/statistics.py."
        )


async def test_the_metrics_count_members_keys_reasons_and_refusals(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.know("a")
    fake.know("b", "suspected")
    fake.know("c", "lost")
    await client.put("/gossip/data/k", json=1)
    stats = Stats()
    stats.refused["json"] += 3
    fake.set_overview(stats=stats, reasons=("clock: …",), absent=2)
    found = await samples(client)
    assert found["gossip_members", "absent"] == 2
    assert found["gossip_members", "active"] == found["gossip_members", "suspected"] == 1
    assert found["gossip_members", "inactive"] == 0
    assert found["gossip_members", "lost"] == 1
    assert found["gossip_members_linked", "none"] == 1
    assert (found["gossip_keys", ""], found["gossip_health_reasons", ""]) == (1, 2)
    assert found["gossip_refused_total", "json"] == 3


async def test_metrics_report_data_size_quota_completeness_and_damaged_keys(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.set_overview(state_bytes=700, max_state_bytes=1_000, complete=False, damaged=2)
    found = await samples(client)
    names = ("state_bytes", "max_state_bytes", "complete", "damaged_keys")
    assert [found[f"gossip_{name}", ""] for name in names] == [700, 1_000, 0, 2]
    stats = (await client.get("/gossip/stats")).json()["stats"]
    assert (stats["stateBytes"], stats["maxStateBytes"]) == (700, 1_000)


async def test_suspected_member_with_open_socket_is_not_counted_as_connected(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.know("a")
    fake.know("b", "suspected")
    fake.views = [msgspec.structs.replace(view, linked=True) for view in fake.views]
    assert (await samples(client))["gossip_members_linked", "none"] == 1


async def test_metrics_and_peer_list_report_connection_encryption(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    kinds = ["keys", "keys", "none", None]
    for name in "abcd":
        fake.know(name)
    fake.views = [
        msgspec.structs.replace(view, linked=kind is not None, encryption=kind)
        for view, kind in zip(fake.views, kinds, strict=True)
    ]
    found = await samples(client)
    counts = [found["gossip_members_by_encryption", kind] for kind in ("keys", "tls", "none")]
    assert counts == [2, 0, 1]
    peers = (await client.get("/gossip/peers")).json()["peers"]
    assert [peer.get("encryption") for peer in peers[1:]] == kinds


async def test_lost_members_with_same_name_share_one_time_series(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    for node_id in ("a", "b"):
        fake.know(node_id, "lost", name="twin")
    fake.views = [msgspec.structs.replace(view, silent_since=5_000) for view in fake.views]
    text = (await client.get("/metrics")).text
    silent = [line for line in text.splitlines() if line.startswith("gossip_member_silent")]
    assert silent == ['gossip_member_silent_timestamp_seconds{member="twin",status="lost"} 5.0']


async def test_the_event_loop_lag_is_a_histogram(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    lag = Histogram()
    for seconds in (0.0005, 0.03, 9.0):
        lag.observe(seconds)
    fake.set_vitals(loop_lag=lag.read(), backlog=7, journal_failing=True)
    found = await samples(client)
    assert found["gossip_event_loop_lag_seconds_bucket", "0.001"] == 1
    assert found["gossip_event_loop_lag_seconds_bucket", "0.05"] == 2
    assert found["gossip_event_loop_lag_seconds_bucket", "+Inf"] == 3
    assert found["gossip_event_loop_lag_seconds_count", ""] == 3
    assert found["gossip_event_loop_lag_seconds_sum", ""] == pytest.approx(9.0305)
    assert (found["gossip_journal_backlog", ""], found["gossip_journal_failing", ""]) == (7, 1)


async def test_the_metrics_count_the_web_processes(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.set_vitals(web_processes=3)
    assert (await samples(client))["gossip_web_processes", ""] == 3


@needs_proc
async def test_the_metrics_include_memory_and_open_files_of_the_process(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    found = await samples(client)
    assert found["process_resident_memory_bytes", ""] > 1_000_000
    assert found["process_open_fds", ""] > 0


async def test_a_refusal_reason_chosen_by_a_peer_cannot_forge_a_metric(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    stats = Stats()
    stats.refused['x"} 1\ngossip_ready 0\n'] += 1
    fake.set_overview(stats=stats)
    found = await samples(client)
    assert found["gossip_ready", ""] == 1


@needs_proc
async def test_the_alert_rules_and_the_dashboard_query_only_existing_metrics(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.set_vitals(resident_memory=4096, cpu_seconds=1.0)
    exposition = (await client.get("/metrics")).text
    known = set(re.findall(r"^# TYPE (\w+)", exposition, re.MULTILINE))
    manual = ROOT / "docs" / "monitoring"
    panels = json.loads((manual / "dashboard.json").read_text())["panels"]
    asked = " ".join(target["expr"] for panel in panels for target in panel["targets"])
    asked += (manual / "alerts.yml").read_text()
    named = set(re.findall(r"\b(?:gossip|process)_\w+", asked))
    assert {name.removesuffix("_bucket") for name in named} - known == set()


@pytest.mark.slow
def test_the_prometheus_library_is_not_loaded_before_the_first_use() -> None:
    code = (
        "import os; os.environ['DJANGO_SETTINGS_MODULE'] = 'gossipnode.settings'\n"
        "import sys, gossipnode.asgi, gossip.api.urls\n"
        "sys.exit('prometheus_client' in sys.modules)"
    )
    run_python("-c", code)


async def test_worker_metrics_are_separate_from_metrics_of_serving_process(client, fake):
    fake.set_vitals(resident_memory=4096, cpu_seconds=0.0)
    found = await samples(client)
    assert found["gossip_worker_resident_memory_bytes", ""] == 4096
    assert found["gossip_worker_cpu_seconds_total", ""] == 0
    assert found.get(("process_resident_memory_bytes", "")) != 4096


async def test_worker_metrics_are_omitted_if_worker_does_not_report_them(client, fake):
    fake.set_vitals(resident_memory=None, cpu_seconds=None)
    assert not [name for name, _ in await samples(client) if name.startswith("gossip_worker_")]


async def test_recent_crashes_exclude_old_crashes_and_clean_restarts(client, fake):
    for minutes, detail in (31, "crashed"), (20, "crashed"), (10, ""):
        fake.past.add(int(time.time() - 60 * minutes) * 1000, "started", detail=detail)
    assert (await samples(client))["gossip_recent_crashes", ""] == 1
