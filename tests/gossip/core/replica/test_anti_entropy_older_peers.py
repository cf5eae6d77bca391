"""Tests for pulls from older releases, which ignore the requested page size."""

import pytest

from gossip.core.members.record import MESH, NATIVE
from tests.support.core.core_harness import Subject, kinds, sent
from tests.support.core.frames import entry, exchange, root


@pytest.mark.parametrize(("capabilities", "timeouts"), [((NATIVE,), 0), ((NATIVE, MESH), 1)])
def test_pull_over_slow_connection_allows_time_for_full_page_only_from_older_release(
    capabilities, timeouts
):
    subject, peer = Subject(), Subject()
    peer.hold(entry())
    peer.joined(1, "b")
    subject.joined(1, "a", capabilities=capabilities)
    [request] = sent(subject.receive(1, exchange("a", "root", root=root(1), answer=True)), 1)
    [digest] = sent(peer.receive(1, request), 1)
    subject.wait(1.0)
    assert kinds(subject.receive(1, digest), 1) == ["page-req"]
    subject.hear(20, a=1)
    assert subject.refused["pull-timeout"] == timeouts
