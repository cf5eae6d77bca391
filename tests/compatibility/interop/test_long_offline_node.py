"""A node returns after a week offline, when its peer has discarded the tombstones that it missed.

The `edge` node has keys that the `hub` node has never seen (`READINGS`), and keys that the hub has
deleted in the meantime (`REVOKED`).
"""

import pytest

from tests.support.nodes.cluster import Cluster
from tests.support.nodes.earlier_releases import checkout, run_from
from tests.support.nodes.faketime import LIBRARY, Clock
from tests.support.nodes.prefilled_database import fill
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(LIBRARY is None, reason="needs the Debian package libfaketime"),
]

DAY = 86_400
SETTINGS = {"GOSSIP_MAX_STATE_BYTES": "2000000", "GOSSIP_INTERVAL": "200"}
LEASES = dict.fromkeys(f"lease/{number}" for number in range(1_500))
"""More deletes than a node with this quota keeps tombstones for after their grace period."""
CONFIG = {f"config/{number}": number for number in range(60)}
READINGS = {f"reading/{number}": number for number in range(25)}
REVOKED = {f"revoked/{number}": number for number in range(25)}


@pytest.fixture
def cluster(tmp_path):
    """The hub and the edge, neither of which has been started."""
    cluster = Cluster(tmp_path, 2)
    yield cluster
    cluster.kill()


def spend_week_apart(cluster, directory, *import_options):
    """Give both nodes their data, and stop them. They connect when they start again."""
    hub, edge = cluster
    clock = Clock(directory / "clock")
    clock.set_back("7d")
    edge.settings = SETTINGS | clock.settings
    with edge:
        for key, value in (READINGS | REVOKED).items():
            edge.client.set(key, value)
        assert edge.stop() == 0
    hub.settings = dict(SETTINGS)
    fill(hub, LEASES | dict.fromkeys(REVOKED), *import_options, age=3 * DAY)
    with hub:
        eventually(lambda: not hub.client.state().keys() & (LEASES.keys() | REVOKED.keys()))
        for key, value in CONFIG.items():
            hub.client.set(key, value)
        assert hub.stop() == 0
    edge.settings = SETTINGS | {"GOSSIP_BOOTSTRAP_PEERS": hub.url}


def logged(node, event):
    return "\n".join(line for line in node.output.read_text().splitlines() if event in line)


def assert_settles(cluster, expected):
    for client in cluster.clients:
        eventually(lambda client=client: client.data() == expected)
    cluster.wait_equal()
    for client in cluster.clients:
        assert client.data() == expected
        reasons = {reason.partition(":")[0] for reason in client.health()["reasons"]}
        assert not reasons & {"differs", "behind", "quota"}


def assert_warns_about(node, keys):
    eventually(lambda: all(f"'{key}'" in logged(node, "old_keys_spread") for key in keys))


def test_returning_node_replicates_new_keys_without_reviving_deleted_ones(cluster, tmp_path):
    hub, _ = cluster
    spend_week_apart(cluster, tmp_path, "--delete")
    with cluster:
        assert_settles(cluster, CONFIG | READINGS)
        assert_warns_about(hub, READINGS)


def test_keys_that_release_0_3_withheld_are_replicated_after_upgrade(cluster, tmp_path):
    _, edge = cluster
    old = checkout(tmp_path / "code", "0.3.0")
    for node in cluster:
        run_from(node, old)
    spend_week_apart(cluster, tmp_path)
    with cluster:
        eventually(lambda: logged(edge, "keys_withheld") and edge.client.data() == CONFIG)
        for node in cluster:
            assert node.stop() == 0
            run_from(node, None)
    with cluster:
        # Release 0.3.0 keeps no hashes of discarded tombstones, so the deleted keys come back too.
        assert_settles(cluster, CONFIG | READINGS | REVOKED)
