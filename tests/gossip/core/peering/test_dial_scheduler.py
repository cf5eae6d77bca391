"""Tests for a node's attempts to reconnect to a member."""

from gossip.core.machine.effects import Dial
from tests.support.core.core_harness import dials
from tests.support.core.failure_detection import probing
from tests.support.core.frames import endpoint, join
from tests.support.core.member_table import quiet


def test_repeated_failed_probes_do_not_duplicate_pending_connection_attempt():
    subject = probing("a")
    assert dials(subject.wait(15.0)) == [endpoint("a")]


def test_member_that_once_joined_over_loopback_is_still_dialed_at_loopback_url():
    url = "ws://127.0.0.1:3002/ws"
    subject = quiet()
    for link, loopback in (1, True), (2, False):
        subject.accept(link, loopback=loopback)
        subject.receive(link, join("a", gossip_endpoint=url))
    effects = subject.lose(1) + subject.lose(2) + subject.wait(5.0)
    assert Dial(url, True) in effects
