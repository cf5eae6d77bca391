"""A new node doesn't start a second cluster when a bootstrap peer redirects it to a broken URL."""

from math import inf

import pytest
from msgspec.structs import replace

from gossip.core.machine.effects import NoticeKind
from gossip.core.peering.redirects import REMEMBERED_FOR
from gossip.core.trust.admission_rules import Admission
from gossip.sim.cluster import Cluster, url_of
from tests.simulation.observations import denied, value, words
from tests.support.core.core_handshake import KEY, rules

PUBLIC_URL = "ws://public.example:3000/ws"
SOON = {"found_after": 1.0, "found_after_is_set": True}


def peer_with_broken_url(**new_node_settings):
    """Return a cluster in which n000 has data and announces `PUBLIC_URL`, and the new node n001.

    The new node isn't started. It has no public URL, so that n000 can't connect to it instead.
    """
    cluster = Cluster(1, 3, settings={"admission": rules(Admission.REQUIRE, KEY)})
    peer, new = cluster.hosts["n000"], cluster.hosts["n001"]
    peer.config = replace(peer.config, gossip_endpoint=PUBLIC_URL, bootstrap=())
    settings = {"gossip_endpoint": None, "bootstrap": (url_of("n000"),)} | new_node_settings
    new.config = replace(new.config, **settings)
    cluster.start("n000")
    cluster.wait_for(lambda: peer.node.ready, within=5)
    cluster.write("n000", "setting", b'"chosen"')
    return cluster, new


def assert_unready_because_of_redirect(new):
    assert (new.node.ready, denied(new, ["setting"]), words(new)[0]) == (False, [], "refused")
    assert f"{PUBLIC_URL}, which failed: " in new.node.overview(new.clock()).reasons[0]


@pytest.mark.parametrize(
    "settings",
    [{}, {"bootstrap": (url_of("n000"), PUBLIC_URL)}, {"gossip_endpoint": PUBLIC_URL}],
    ids=["unknown host", "also a bootstrap URL", "same public URL on both nodes"],
)
def test_failed_redirect_keeps_new_node_unready(settings):
    cluster, new = peer_with_broken_url(**settings)
    cluster.start("n001")
    cluster.run(300)
    assert_unready_because_of_redirect(new)


def test_redirect_that_times_out_blocks_bootstrap_even_with_short_bootstrap_timeout():
    cluster, new = peer_with_broken_url(**SOON)
    cluster.world.network.register(PUBLIC_URL, "n002")
    cluster.partition(["n002"])
    cluster.start("n001")
    cluster.run(100)
    assert_unready_because_of_redirect(new)


def test_failed_redirect_is_logged_once():
    cluster, _ = peer_with_broken_url()
    cluster.start("n001")
    cluster.run(100)
    [logged] = cluster.notices(NoticeKind.BOOTSTRAP_SILENT)
    assert f"{PUBLIC_URL}, which failed: no answer" in logged.notice.detail


def test_new_node_joins_when_redirect_target_starts_working():
    cluster, new = peer_with_broken_url()
    cluster.start("n001")
    cluster.run(100)
    cluster.world.network.register(PUBLIC_URL, "n000")
    cluster.wait_for(lambda: new.node.ready, within=15)
    assert value(new, "setting") == b'"chosen"'


def test_redirect_from_vanished_node_stops_blocking_bootstrap():
    cluster, new = peer_with_broken_url(found_after_is_set=True)
    cluster.start("n001")
    cluster.run(100)
    assert not new.node.ready
    cluster.kill("n000")
    limit = REMEMBERED_FOR + new.config.found_after + 5
    cluster.wait_for(lambda: new.node.ready, within=limit, every=1)


def assert_never_ready_and_never_reports_missing_key(cluster, new, seconds):
    for _ in range(seconds * 5):
        cluster.run(0.2)
        assert (new.node.ready, denied(new, ["setting"])) == (False, [])


def test_new_node_does_not_report_existing_key_as_missing_while_redirect_times_out():
    cluster, new = peer_with_broken_url()
    cluster.world.network.register(PUBLIC_URL, "n002")
    cluster.partition(["n002"])
    cluster.start("n001")
    assert_never_ready_and_never_reports_missing_key(cluster, new, 20)


@pytest.mark.parametrize(
    ("answers", "cause"),
    [("n001", "this node itself answers there"), ("n002", "another node answers there")],
)
def test_redirect_that_leads_to_wrong_node_keeps_new_node_unready(answers, cause):
    cluster, new = peer_with_broken_url(**SOON, bootstrap=(url_of("n000"), url_of("n002")))
    # n002 is new too, and waits for a bootstrap peer that never answers.
    other = cluster.hosts["n002"]
    other.config = replace(other.config, bootstrap=("ws://silent.example/ws",), found_after=inf)
    if answers == "n002":
        other.config = replace(other.config, gossip_endpoint=PUBLIC_URL)
    cluster.world.network.register(PUBLIC_URL, answers)
    cluster.start("n002")
    cluster.start("n001")
    assert_never_ready_and_never_reports_missing_key(cluster, new, 100)
    assert f"{PUBLIC_URL}, which failed: {cause}" in new.node.overview(new.clock()).reasons[0]


def test_new_nodes_whose_own_names_do_not_resolve_wait_without_claiming_that_cluster_exists():
    """On Kubernetes, a pod's name resolves only once the pod is ready, by default."""
    shared = "ws://all.example:3000/ws"
    settings = {"admission": rules(Admission.REQUIRE, KEY), "bootstrap": (shared,)}
    cluster = Cluster(1, 3, settings=settings)
    for name, host in cluster.hosts.items():
        cluster.world.network.register(shared, name)
        host.config = replace(host.config, gossip_endpoint=f"ws://{name}.pods.example:3000/ws")
    cluster.start()
    cluster.run(100)
    for host in cluster.up:
        reason = host.node.overview(host.clock()).reasons[0]
        assert not host.node.ready
        assert reason.startswith("refused: Another node is running and may have data, so")
    for name, host in cluster.hosts.items():
        cluster.world.network.register(host.config.gossip_endpoint, name)
    cluster.wait_for(lambda: all(host.node.ready for host in cluster.up), within=90, every=1)
