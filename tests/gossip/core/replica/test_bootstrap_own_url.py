"""A new node whose only bootstrap peer is itself first checks who answers at its own URL."""

from gossip.core.events import Started
from gossip.core.replica.bootstrap import MAX_SEARCH_TIME
from gossip.core.replica.sync_status import NEW
from tests.support.core.core_harness import Subject, dials
from tests.support.core.frames import WALL


def test_node_bootstraps_after_time_limit_if_own_url_does_not_answer():
    subject = Subject(started=False, lists_only_itself=True)
    effects = subject.handle(Started(incarnation=WALL, sync_status=NEW))
    assert dials(effects) == [subject.config.gossip_endpoint]
    subject.wait(MAX_SEARCH_TIME - 1)
    assert subject.node.catching_up
    subject.wait(2.0)
    assert subject.node.caught_up
