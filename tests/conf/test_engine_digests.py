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
    ],
)
def test_only_what_changes_the_engine_differs(tmp_path, ours, theirs, names):
    for name, content in {"old": "1", "copy": "1\n", "new": "2"}.items():
        (tmp_path / name).write_text(content)
    assert differing(*(engine_digests(load(it, tmp_path)) for it in (ours, theirs))) == names


def test_no_secret_variable_has_a_digest():
    assert not [each.name for each in FIELDS.values() if each.engine and each.secret]


def test_two_containers_may_have_different_files_at_one_path(tmp_path):
    node, digests = load({"GOSSIP_CLUSTER_KEYS_FILE": "keys"}, tmp_path), []
    unmounted = engine_digests(node)
    for content in "12":
        (tmp_path / "keys").write_text(content)
        digests.append(engine_digests(node))
    assert differing(*digests) == ["GOSSIP_CLUSTER_KEYS_FILE"]
    assert differing(unmounted, digests[0]) == []
