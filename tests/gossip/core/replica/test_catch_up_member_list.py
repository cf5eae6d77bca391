"""Tests of decisions that must wait until a node knows all members."""

import pytest

from gossip.core.machine.events import KeyWrite, Started
from gossip.core.replica.sync_status import NEW, SyncStatus
from tests.support.core.core_harness import BOOTSTRAP, Subject, commits, replies
from tests.support.core.frames import WALL, join, record, root, row
from tests.support.core.member_table import deliver_rows


@pytest.mark.parametrize("all_connected", [True, False])
def test_write_to_all_members_after_member_list_reset_waits_for_every_connection(all_connected):
    subject = Subject(started=False)
    subject.handle(Started(WALL, sync_status=SyncStatus(forgot_members=True)))
    subject.accept(1)
    frame = join("a")
    frame["data"]["root"] = root(0, 0)
    subject.receive(1, frame)
    deliver_rows(subject, row(record("b")))
    if all_connected:
        subject.joined(2, "b")
    subject.wait(2.0)
    _, effects = subject.begin_batch(KeyWrite("k", b"1"), copies="all")
    assert bool(commits(effects)) == all_connected
    assert all("name or ID has changed" in reply.detail for reply in replies(effects))


@pytest.mark.parametrize("lists_differ", [False, True])
def test_new_node_does_not_bootstrap_before_pulling_differing_member_list(lists_differ):
    subject = Subject(started=False, bootstrap=(BOOTSTRAP,))
    subject.handle(Started(WALL, sync_status=NEW))
    subject.reach(1, BOOTSTRAP)
    frame = join("boot")
    frame["data"]["root"] = root(0, 0) | {"stage": "searching"}
    if lists_differ:
        frame["data"]["mroot"] = root(1)
    subject.receive(1, frame)
    subject.wait(1.0)
    assert subject.node.ready != lists_differ
