"""A node that may be missing keys rejects the writes that depend on a key's current value."""

import pytest

from gossip.core.fields import to_json
from gossip.core.machine.events import KeyWrite, Started
from gossip.core.replica.conditions import Absent
from gossip.core.replica.sync_status import NEW
from tests.support.core.core_harness import Subject, bootstrapped, commits, mesh, replies
from tests.support.core.frames import WALL, entry, sync


def searching():
    subject = bootstrapped(started=False)
    subject.handle(Started(incarnation=WALL, sync_status=NEW))
    return subject


def provisional():
    subject = searching()
    subject.wait(3.0)
    return subject


def over_quota():
    subject = mesh(1, max_state_bytes=10_000)
    subject.receive(1, sync("a", entry("k", value=to_json("x" * 20_000))))
    return subject


def damaged():
    subject = Subject(started=False)
    subject.handle(Started(incarnation=WALL, damaged=("k",)))
    return subject


@pytest.mark.parametrize(
    ("node", "reason", "detail"),
    [
        (searching, "behind", "still catching up"),
        (provisional, "behind", "hasn't caught up with its cluster"),
        (over_quota, "behind", "didn't fit into its storage quota"),
        (damaged, "damaged", "row of 'k' is damaged"),
    ],
)
def test_conditional_write_is_rejected_if_key_may_be_missing(node, reason, detail):
    _, effects = node().begin("k", b"1", Absent())
    assert commits(effects) == []
    [reply] = replies(effects)
    assert reply.refused == reason
    assert detail in reply.detail


@pytest.mark.parametrize("node", [searching, provisional, over_quota, damaged])
def test_unconditional_write_is_accepted_if_key_may_be_missing(node):
    subject = node()
    subject.write("k", b"1")
    assert subject.value("k") == b"1"


def test_delete_of_unknown_key_is_rejected_during_initial_sync():
    _, effects = searching().begin_batch(KeyWrite.delete("k"))
    assert commits(effects) == []
    [reply] = replies(effects)
    assert reply.refused == "behind"
    assert "still catching up" in reply.detail


@pytest.mark.parametrize("node", [provisional, over_quota, damaged])
def test_delete_of_unknown_key_reports_tombstone_if_peers_may_have_key(node):
    subject = node()
    request, _ = subject.begin_batch(KeyWrite.delete("k"))
    [reply] = replies(subject.commit(request))
    assert [each.deleted for each in reply.entries] == [True]
