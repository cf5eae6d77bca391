"""Tests the Prometheus alert rules with `promtool`, which evaluates them in simulated time."""

import json
from pathlib import Path

import pytest

from tests.support import system
from tests.support.child_process import run_command
from tests.support.servers.prometheus import RULES

pytestmark = pytest.mark.full

FULL = {'gossip_health_reason{kind="quota"}': 1}
FETCHING = {"gossip_complete": 0, 'gossip_health_reason{kind="catching-up"}': 1}
ABSENT = 'gossip_members{status="absent"}'
SERVER = 'gossip_server_start_timestamp_seconds{server="%s"}'
SOUND = {"gossip_complete": 1, "gossip_damaged_keys": 0}

CASES: dict[str, tuple[dict[str, float | str], int, list[str]]] = {
    "sound": (SOUND | {"gossip_quota_used_ratio": 0.799}, 60, []),
    "near the quota": (FULL | {"gossip_quota_used_ratio": 0.8}, 5, ["GossipStateNearQuota"]),
    "full": (
        FULL | {"gossip_quota_used_ratio": 0.99},
        5,
        ["GossipStateNearQuota", "GossipStateFull"],
    ),
    "damaged": (
        {"gossip_damaged_keys": 1, 'gossip_health_reason{kind="damaged"}': 1},
        5,
        ["GossipKeysDamaged"],
    ),
    "catching up": (FETCHING, 14, []),
    "catching up for long": (FETCHING, 16, ["GossipNodeIncomplete"]),
    "nobody absent": ({ABSENT: 0, 'gossip_members{status="active"}': 2}, 60, []),
    "a member reboots": ({ABSENT: 1}, 9, []),
    "a member does not return": ({ABSENT: 1}, 11, ["GossipMemberAbsent"]),
    "behind": ({'gossip_health_reason{kind="behind"}': 1}, 5, ["GossipTrouble"]),
    "redis": ({'gossip_health_reason{kind="redis"}': 1}, 5, ["GossipTrouble"]),
    "differs": ({'gossip_health_reason{kind="differs"}': 1}, 5, ["GossipTrouble"]),
    "suspected": ({'gossip_health_reason{kind="suspected"}': 1}, 5, []),
    "tombstones": ({'gossip_health_reason{kind="tombstones"}': 1}, 5, ["GossipTrouble"]),
    "three crashes": ({"gossip_recent_crashes": 3}, 5, []),
    "worker crash loop": ({"gossip_recent_crashes": "1 2 3 4 stale"}, 5, ["GossipNodeRestarting"]),
    "Daphne crash loop": ({SERVER % 1: "1+1x4", SERVER % 2: 1}, 5, ["GossipNodeRestarting"]),
    "crash loop has ended": ({SERVER % 1: "1+1x4 5+0x30"}, 35, []),
    "rolling restart": ({SERVER % n: f"1+0x{n} {n + 2}+0x9" for n in range(8)}, 9, []),
    "identical servers at one address": ({SERVER % 1: "1 2 1 3 2 4 1 5"}, 7, []),
    "gunicorn recycles the process that runs the node": (
        {"process_start_time_seconds": "1+1x9", "gossip_worker_cpu_seconds_total": "9-1x9"},
        9,
        [],
    ),
}
"""Each case has a node's metrics, how many minutes they last, and the alerts that must fire.

A metric is either a constant, or a string with a value for each minute in `promtool`'s notation.
"""


@pytest.mark.parametrize("case", CASES)
def test_each_metrics_scenario_fires_exactly_the_expected_prometheus_alerts(
    case: str, tmp_path: Path
) -> None:
    program = system.program("promtool")
    metrics, minutes, alerts = CASES[case]
    test = {
        "interval": "1m",
        "input_series": [
            {
                "series": series,
                "values": value if isinstance(value, str) else f"{value}+0x{minutes}",
            }
            for series, value in metrics.items()
        ],
        "promql_expr_test": [
            {
                "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                "eval_time": f"{minutes}m",
                "exp_samples": [
                    {"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts
                ],
            }
        ],
    }
    # `promtool` expects YAML, and JSON is valid YAML.
    file = tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    run_command([program, "test", "rules", file])
