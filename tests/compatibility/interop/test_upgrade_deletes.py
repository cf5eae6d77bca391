"""Tests for upgrades and rollbacks between releases that treat old tombstones differently."""

from collections.abc import Iterator, Mapping
from operator import sub
from pathlib import Path
from typing import TypeAlias

import pytest

from tests.support.clients.background_writes import Traffic
from tests.support.network.ports import free_ports
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.earlier_releases import checkout, create_database_file, run_from
from tests.support.nodes.faketime import LIBRARY, Clock
from tests.support.nodes.node_process import NodeProcess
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
ROUNDS = 10
"""How many gossip rounds must pass without a download before the cluster counts as idle."""
RELEASES = ("0.2.0", "0.3.0")
"""The earlier releases. In 0.3.0, a node that was offline for long doesn't replicate old keys."""
CONFIG = {f"config/{number}": number for number in range(60)}
READINGS = {f"reading/{number}": number for number in range(25)}
REVOKED = {f"revoked/{number}": number for number in range(25)}

Values: TypeAlias = Mapping[str, object]


class Site:
    """Three nodes that share a fake clock. A node without a bootstrap peer starts a new cluster."""

    def __init__(self, directory: Path, code: dict[str, Path | None]) -> None:
        self._code = code
        self._clock = Clock(directory / "clock")
        self.nodes = [
            NodeProcess(port, directory / f"node-{port}", settings=SETTINGS)
            for port in free_ports(3)
        ]

    def days_ago(self, days: int) -> None:
        """Stop all nodes, and set their clock to this many days in the past."""
        self._clock.set_back(f"{days}d")
        for node in self.nodes:
            stop(node)
            node.settings = SETTINGS | (self._clock.settings if days else {})

    def _prepare(self, release: str, node: NodeProcess) -> None:
        stop(node)
        create_database_file(node)
        run_from(node, self._code[release])

    def start(self, release: str, *nodes: NodeProcess, joining: NodeProcess | None = None) -> None:
        """Start or restart nodes with the code of a release. `"present"` means the current code."""
        for node in nodes:
            self._prepare(release, node)
            if joining is not None:
                node.settings["GOSSIP_BOOTSTRAP_PEERS"] = joining.url
            node.start()
        for node in nodes:
            node.wait_ready()

    def start_with(self, release: str, node: NodeProcess, old: Values, *, days: int) -> None:
        """Import values or tombstones that are `days` old, and start the node."""
        self._prepare(release, node)
        options = ["--delete"] if release == "present" else []
        fill(node, old, *options, age=days * DAY)
        self.start(release, node)

    def forget_deletes(self, release: str, node: NodeProcess, *keys: str) -> None:
        """Import so many old tombstones that the node discards them, including those of `keys`."""
        self.start_with(release, node, LEASES | dict.fromkeys(keys), days=3)
        eventually(lambda: not tombstones(node) & LEASES.keys())

    def settle(self, expected: Values) -> None:
        """Wait until the running nodes have exactly these values and have stopped syncing."""
        running = [node for node in self.nodes if node.is_running]
        for node in running:
            eventually(lambda: assert_lists(node, expected))  # noqa: B023
        Cluster.of(running).wait_equal()
        if len(running) > 1:
            eventually(lambda: assert_at_rest(running))
        for node in running:
            assert_lists(node, expected)


@pytest.fixture(scope="module")
def code(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path | None]:
    directory = tmp_path_factory.mktemp("released")
    return {"present": None} | {name: checkout(directory / name, name) for name in RELEASES}


@pytest.fixture
def site(tmp_path: Path, code: dict[str, Path | None]) -> Iterator[Site]:
    site = Site(tmp_path, code)
    yield site
    Cluster.of(site.nodes).kill()


def stop(node: NodeProcess) -> None:
    assert not node.is_running or node.stop() == 0


def write(node: NodeProcess, values: Values) -> None:
    for key, value in values.items():
        node.client.set(key, value)


def tombstones(node: NodeProcess) -> set[str]:
    return {key for key, entry in node.client.state().items() if "value" not in entry}


def logged(node: NodeProcess, event: str) -> str:
    return "\n".join(line for line in node.output.read_text().splitlines() if event in line)


def assert_lists(node: NodeProcess, expected: Values) -> bool:
    answer = node.client.get("/gossip/data")
    assert answer.status == 200, node.port
    assert answer.json["data"] == expected, node.port
    reasons = {reason.partition(":")[0] for reason in node.client.health()["reasons"]}
    assert not reasons & {"withheld", "differs", "behind", "quota"}, node.port
    return True


def assert_at_rest(nodes: list[NodeProcess]) -> bool:
    """Assert that no node pulls or applies entries for some rounds."""

    def counted(*names: str) -> list[int]:
        return [stats[name] for stats in (node.client.stats() for node in nodes) for name in names]

    before, rounds = counted("pulls", "entriesApplied"), counted("gossipRounds")
    eventually(lambda: min(map(sub, counted("gossipRounds"), rounds)) >= ROUNDS)
    assert counted("pulls", "entriesApplied") == before
    return True


def assert_none_withheld(site: Site) -> None:
    """Assert that no node ever logged that it was withholding old keys from its peers."""
    started = [node for node in site.nodes if node.output.exists()]
    assert [logged(node, "keys_withheld") for node in started] == [""] * len(started)


def replace_under(traffic: Traffic, site: Site, release: str, node: NodeProcess) -> None:
    """Replace the code of a node, and wait until it has taken part in some more writes."""
    clients = traffic.clients
    traffic.clients = [each for each in clients if each is not node.client]
    site.start(release, node)
    traffic.clients = clients
    eventually(lambda: node.client.stats()["writes"] >= 10)


def return_after_a_week(site: Site, *, stayed: str, away: str) -> None:
    """Reconnect the `edge` node to the `hub` node after a week offline.

    The edge has keys that the hub has never seen (`READINGS`), and keys that the hub has deleted
    and no longer has tombstones for (`REVOKED`). The hub runs the release `stayed`, and the edge
    runs the release `away`.
    """
    hub, edge, _ = site.nodes
    site.days_ago(7)
    site.start(away, edge)
    write(edge, READINGS | REVOKED)
    site.days_ago(0)
    site.forget_deletes(stayed, hub, *REVOKED)
    write(hub, CONFIG)
    site.start(away, edge, joining=hub)


def wait_withheld(node: NodeProcess) -> None:
    eventually(lambda: logged(node, "keys_withheld") and node.client.data() == CONFIG)


def assert_named(node: NodeProcess, keys: Values) -> None:
    named = logged(node, "old_keys_spread")
    assert [key for key in keys if f"'{key}'" not in named] == []


@pytest.mark.parametrize("first", [True, False], ids=["first", "last"])
def test_upgrade_replicates_keys_that_release_0_3_withheld_after_a_week_offline(
    site: Site, first: bool
) -> None:
    hub, edge, _ = site.nodes
    return_after_a_week(site, stayed="0.3.0", away="0.3.0")
    wait_withheld(edge)
    # Release 0.3.0 keeps no hashes of discarded tombstones, so the deleted keys come back too.
    withheld = READINGS | REVOKED
    with Traffic([hub.client, edge.client]) as traffic:
        for node in (edge, hub) if first else (hub, edge):
            replace_under(traffic, site, "present", node)
            if node is edge:
                eventually(lambda: withheld.items() <= hub.client.data().items())
        eventually(lambda: traffic.deleted)
    site.settle(CONFIG | withheld | traffic.expected)
    assert_named(edge, withheld)


@pytest.mark.parametrize("old", RELEASES)
def test_upgrading_long_offline_node_replicates_its_keys_without_reviving_deleted_ones(
    site: Site, old: str
) -> None:
    hub, edge, _ = site.nodes
    return_after_a_week(site, stayed="present", away=old)
    wait_withheld(edge)
    site.start("present", edge)
    site.settle(CONFIG | READINGS)
    assert_named(hub, READINGS)


def test_upgraded_node_replicates_all_keys_to_release_0_3_peers_after_a_week_offline(
    site: Site,
) -> None:
    return_after_a_week(site, stayed="0.3.0", away="present")
    site.settle(CONFIG | READINGS | REVOKED)
    assert_none_withheld(site)


@pytest.mark.parametrize("old", RELEASES)
def test_delete_reaches_node_of_earlier_release_even_after_tombstone_is_discarded(
    site: Site, old: str
) -> None:
    hub, edge, _ = site.nodes
    site.forget_deletes("present", hub, *REVOKED)
    # The values are old, but they were only just imported, so the old node doesn't conclude that it
    # has been offline.
    site.start_with(old, edge, READINGS | REVOKED, days=7)
    site.start(old, edge, joining=hub)
    site.settle(READINGS)
    assert_none_withheld(site)


@pytest.mark.parametrize("old", RELEASES)
def test_discarding_old_tombstones_in_mixed_release_cluster_loses_no_live_values(
    site: Site, old: str
) -> None:
    hub, edge, third = site.nodes
    site.start_with(old, hub, CONFIG, days=7)
    site.start(old, edge, third, joining=hub)
    with Traffic([edge.client, third.client]) as traffic:
        site.forget_deletes("present", hub)
        traffic.clients = [node.client for node in site.nodes]
        replace_under(traffic, site, "present", third)
        eventually(lambda: traffic.deleted)
    site.settle(CONFIG | traffic.expected)
    assert_none_withheld(site)


def test_rollback_to_0_3_and_second_upgrade_keep_values_and_tombstone_hashes(site: Site) -> None:
    hub, edge, absent = site.nodes
    site.days_ago(7)
    site.start("present", hub)
    write(hub, CONFIG | REVOKED)
    site.start("present", edge, absent, joining=hub)
    eventually(lambda: absent.client.data() == CONFIG | REVOKED)
    stop(absent)
    assert {hub.client.delete(key).status for key in REVOKED} == {200}
    eventually(lambda: tombstones(hub) == tombstones(edge) == REVOKED.keys())
    site.days_ago(0)
    site.start("present", edge, joining=hub)
    site.forget_deletes("present", hub)
    eventually(lambda: not tombstones(hub) | tombstones(edge))
    with Traffic([hub.client, edge.client]) as traffic:
        for node in hub, edge:
            replace_under(traffic, site, "0.3.0", node)
        eventually(lambda: traffic.deleted)
    site.settle(CONFIG | traffic.expected)

    site.start("present", hub, edge)
    site.start("present", absent, joining=hub)
    site.settle(CONFIG | traffic.expected)
    assert_none_withheld(site)
