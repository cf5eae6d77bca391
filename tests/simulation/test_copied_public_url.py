"""A node whose settings were copied from another node, including `GOSSIP_PUBLIC_URL`."""

from math import inf

import pytest
from msgspec.structs import replace

from gossip.conf.loading import load
from gossip.core.trust.admission_rules import Admission, Rules
from gossip.sim.cluster import Cluster, url_of
from tests.simulation.observations import denied, reasons, value, words
from tests.support.core.core_handshake import KEY, OTHER_KEY, rules

URL = url_of("n000")
KEYED = rules(Admission.REQUIRE, KEY)


def with_copy(admission=KEYED, **changes):
    """Return a cluster in which n000 has data, and its copy n001, which isn't started."""
    cluster = Cluster(1, 3, settings={"admission": admission, "found_after": inf})
    first, copy = cluster.hosts["n000"], cluster.hosts["n001"]
    copied = {"gossip_endpoint": URL, "bootstrap": (), "lists_only_itself": True}
    first.config = replace(first.config, **copied)
    copy.config = replace(copy.config, **copied | changes)
    cluster.start("n000")
    cluster.wait_for(lambda: first.node.ready, within=1)
    cluster.write("n000", "setting", b'"chosen"')
    return cluster, first, copy


def warned(cluster):
    return sorted(it.host for it in cluster.notices("shared_url"))


@pytest.mark.parametrize(
    ("peers", "expected"), [("", False), (URL, True), (f"{URL},{url_of('n002')}", False)]
)
def test_settings_record_whether_own_url_is_only_bootstrap_peer(tmp_path, peers, expected):
    node = load({"GOSSIP_PUBLIC_URL": URL, "GOSSIP_BOOTSTRAP_PEERS": peers}, tmp_path)
    assert node.lists_only_itself is expected


@pytest.mark.parametrize("admission", [KEYED, Rules()], ids=["cluster key", "no key"])
def test_copy_joins_existing_cluster_and_never_reports_missing_key(admission):
    cluster, _, copy = with_copy(admission)
    cluster.start("n001")
    for _ in range(300):
        assert denied(copy, ["setting"]) == []
        cluster.run(0.01)
    assert (copy.node.ready, value(copy, "setting")) == (True, b'"chosen"')
    assert [it.host for it in cluster.notices("new_cluster")] == ["n000"]


@pytest.mark.parametrize(
    "changes",
    [{"node_id": "n000"}, {"admission": rules(Admission.REQUIRE, OTHER_KEY)}],
    ids=["same ID", "other key"],
)
def test_rejected_copy_stays_unready(changes):
    cluster, _, copy = with_copy()
    copy.config = replace(copy.config, **changes)
    cluster.start("n001")
    cluster.run(100)
    assert (copy.node.ready, denied(copy, ["setting"]), words(copy)[0]) == (False, [], "refused")
    assert "GOSSIP_PUBLIC_URL" in reasons(copy)[0]


def test_rejected_copy_joins_when_first_node_accepts_its_key():
    other = rules(Admission.REQUIRE, OTHER_KEY)
    cluster, first, copy = with_copy()
    copy.config = replace(copy.config, admission=other)
    cluster.start("n001")
    cluster.run(30)
    cluster.kill("n000")
    first.config = replace(first.config, admission=other)
    cluster.restart("n000")
    cluster.wait_for(lambda: copy.node.ready, within=30)
    assert value(copy, "setting") == b'"chosen"'


def test_first_node_starts_cluster_if_own_url_does_not_answer():
    cluster, _, copy = with_copy()
    cluster.partition(["n001"])
    cluster.start("n001")
    assert [it.host for it in cluster.notices("new_cluster")] == ["n000"]
    cluster.wait_for(lambda: copy.node.ready, within=6)
    assert words(copy) == []
    [logged] = [it.notice for it in cluster.notices("new_cluster") if it.host == "n001"]
    assert f"{URL}, is this node's own URL, so this node is starting a new cluster" in logged.detail


def test_new_cluster_is_not_logged_again_after_restart():
    cluster, _, _ = with_copy()
    cluster.run(5)
    cluster.kill("n000")
    cluster.restart("n000")
    cluster.run(20)
    assert len(cluster.notices("new_cluster")) == 1


def test_both_nodes_warn_until_shared_url_is_corrected():
    cluster, first, copy = with_copy(bootstrap=(url_of("n002"),), lists_only_itself=False)
    cluster.start("n002", "n001", apart=1.0)
    cluster.run(120)
    assert ["shared-url" in words(host) for host in cluster.up] == [True, True, False]
    assert f"GOSSIP_PUBLIC_URL, {URL}, is also announced by" in " ".join(reasons(first))
    assert warned(cluster) == ["n000", "n001"]
    cluster.kill("n001")
    copy.config = replace(copy.config, gossip_endpoint=url_of("n001"))
    cluster.restart("n001")
    cluster.wait_for(lambda: not any(map(words, cluster.up)), within=30)


def test_replacement_of_crashed_node_does_not_warn_of_shared_url():
    cluster = Cluster(1, 3)
    cluster.start()
    cluster.run(5)
    cluster.kill("n002", dark=True)
    host = cluster.hosts["n002"]
    host.config = replace(host.config, node_id="replacement")
    cluster.restart("n002", keep_disk=False)
    cluster.run(120)
    assert (host.node.ready, warned(cluster)) == (True, [])


def test_nodes_with_default_loopback_url_do_not_warn_of_shared_url():
    cluster = Cluster(1, 2)
    for host in cluster.hosts.values():
        host.config = replace(host.config, gossip_endpoint="ws://localhost:3001/ws")
    cluster.start()
    cluster.run(120)
    assert (cluster.statuses("n000"), warned(cluster)) == ({"n001": "active"}, [])


def test_first_node_is_not_told_to_correct_own_url():
    cluster, first, _ = with_copy()
    cluster.run(60)
    assert not cluster.notices("own_url")
    assert "Correct the URL" not in str(reasons(first))
