"""Tests of how a new node decides to start a cluster."""

from gossip.core.machine.events import Started
from gossip.core.members.record import unseal
from gossip.core.replica.sync_status import NEW
from gossip.core.replication.bootstrap import MAX_SEARCH_TIME, SEARCH_TIME, STEP
from tests.support.core.core_harness import Subject, dials
from tests.support.core.frames import WALL, endpoint, record, row
from tests.support.core.member_table import deliver_rows, linked, own_row


def test_node_bootstraps_after_time_limit_if_own_url_does_not_answer():
    """A new node whose only bootstrap peer is itself first checks who answers at its own URL."""
    subject = Subject(started=False, lists_only_itself=True)
    effects = subject.handle(Started(incarnation=WALL, sync_status=NEW))
    assert dials(effects) == [subject.config.gossip_endpoint]
    subject.wait(MAX_SEARCH_TIME - 1)
    assert subject.node.catching_up
    subject.wait(2.0)
    assert subject.node.caught_up


def test_offer_to_start_cluster_is_published_immediately():
    """Members that aren't connected to this node wait for its offer before they start a cluster."""
    subject = Subject(started=False, bootstrap=(endpoint("n1"),))
    subject.handle(Started(incarnation=WALL, sync_status=NEW))
    deliver_rows(linked(1, subject), row(record("unconnected")))
    for _ in range(round(2 * SEARCH_TIME / STEP)):
        subject.wait(STEP)
        assert unseal(own_row(subject)["value"]).founders == subject.own().founders
    assert subject.own().founders
