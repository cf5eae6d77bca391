"""Which settings of two processes count as different."""

import pytest

from gossip.conf import load
from gossip.conf.variables import FIELDS, differing, engine_digests

KEYS, PEERS = "GOSSIP_CLUSTER_KEYS_FILE", "GOSSIP_BOOTSTRAP_PEERS"
A, B = "ws://localhost:3001/ws", "ws://localhost:3002/ws"


@pytest.mark.parametrize(
    ("ours", "theirs", "names"),
    [
        ({}, {"PORT": "8000", "GOSSIP_WORKER_HOST": "10.0.0.1", "GOSSIP_FANOUT": "3"}, []),
        ({PEERS: f"{A},{B}"}, {PEERS: f"{B},{A}", "PORT": "8000"}, []),
        ({"GOSSIP_TAGS": "a=1,b=2"}, {"GOSSIP_TAGS": "b=2,a=1"}, []),
        ({KEYS: "old"}, {KEYS: "copy"}, []),
        ({"GOSSIP_CLIENT_CERT_FILE": "old"}, {"GOSSIP_CLIENT_CERT_FILE": "new"}, []),
        ({KEYS: "old"}, {KEYS: "new"}, [KEYS]),
        ({}, {KEYS: "new", PEERS: B}, ["GOSSIP_ADMISSION", PEERS, KEYS]),
        ({}, {"GOSSIP_MAX_TTL": "5"}, ["GOSSIP_MAX_TTL"]),
        ({}, {"GOSSIP_MAX_TTL": "auto", "GOSSIP_SUSPICION_TIMEOUT": "auto"}, []),
        ({}, {"GOSSIP_HEARTBEAT_INTERVAL": "10000"}, []),
        ({}, {"GOSSIP_HEARTBEAT_INTERVAL": "5000"}, ["GOSSIP_HEARTBEAT_INTERVAL"]),
    ],
)
def test_comparing_settings_of_two_processes_ignores_harmless_differences(
    tmp_path, ours, theirs, names
):
    for name, content in {"old": "1", "copy": "1\n", "new": "2"}.items():
        (tmp_path / name).write_text(content)
    assert differing(*(engine_digests(load(it, tmp_path)) for it in (ours, theirs))) == names


def test_secret_variables_are_excluded_from_digests():
    assert not [each.name for each in FIELDS.values() if (each.engine or each.core) and each.secret]


def test_settings_comparison_detects_different_contents_of_keys_file(tmp_path):
    node, digests = load({"GOSSIP_CLUSTER_KEYS_FILE": "keys"}, tmp_path), []
    unmounted = engine_digests(node)
    for content in "12":
        (tmp_path / "keys").write_text(content)
        digests.append(engine_digests(node))
    assert differing(*digests) == ["GOSSIP_CLUSTER_KEYS_FILE"]
    assert differing(unmounted, digests[0]) == []
