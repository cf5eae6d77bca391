"""How reads and deletes are answered, and what a write waits for, in each phase of a node."""

from types import SimpleNamespace

import pytest

from gossip.core import client_rules
from gossip.core.client_rules import plan_delete
from gossip.core.errors import Unsure
from gossip.core.machine.events import KeyWrite
from gossip.core.replica.conditions import Absent, AtVersion
from gossip.core.replica.entries import Entry

NOW = 1_000
LIVE = Entry("k", 1, b"1")
WITHOUT_VALUE = {
    "missing": None,
    "deleted": Entry("k", 1, None),
    "expired": Entry("k", 1, b"1", expires_at=NOW),
}
without_value = pytest.mark.parametrize("entry", WITHOUT_VALUE.values(), ids=WITHOUT_VALUE)


def node(
    entry=None, *, unsure=None, caught_up=False, full=False, catching_up=False, starting=False
):
    return SimpleNamespace(
        get=lambda key: entry,
        why_key_may_exist=lambda key: unsure,
        caught_up=caught_up,
        complete=caught_up and not full,
        catching_up=catching_up,
        starting=starting,
        readiness_problem=None,
        awaited="",
    )


def test_read_returns_value_during_initial_sync():
    assert client_rules.read(node(LIVE, unsure="behind"), "k", NOW) is LIVE


@without_value
def test_read_reports_absence_only_after_initial_sync(entry):
    assert client_rules.read(node(entry, caught_up=True), "k", NOW) is entry
    for reason in ("behind", "damaged"):
        with pytest.raises(Unsure) as raised:
            client_rules.read(node(entry, unsure=reason, catching_up=True), "k", NOW)
        assert (type(raised.value), raised.value.reason) == (Unsure, reason)


@without_value
def test_node_that_stopped_waiting_for_initial_sync_reports_only_known_deletes(entry):
    if entry is None:
        with pytest.raises(Unsure):
            client_rules.read(node(entry), "k", NOW)
    else:
        assert client_rules.read(node(entry), "k", NOW) is entry


@without_value
def test_node_that_rejected_keys_for_its_quota_reports_no_absence_but_allows_listing(entry):
    full = node(entry, caught_up=True, full=True)
    with pytest.raises(Unsure, match="GOSSIP_MAX_STATE_BYTES") as raised:
        client_rules.read(full, "k", NOW)
    assert raised.value.cause == "quota"
    client_rules.check_absence_is_certain(full, None)


@pytest.mark.parametrize(
    "found",
    [LIVE, Unsure("damaged", ""), Unsure("behind", "", cause="quota")],
    ids=["live", "damaged", "rejected"],
)
def test_delete_of_live_damaged_or_rejected_key_keeps_condition(found):
    assert plan_delete("k", AtVersion(1), found, NOW) == KeyWrite("k", None, AtVersion(1))


@without_value
def test_delete_of_key_without_value_writes_tombstone_only_if_unconditional(entry):
    assert plan_delete("k", None, entry, NOW).skip_absent
    assert plan_delete("k", AtVersion(1), entry, NOW) is None


def test_delete_fails_if_node_is_behind():
    with pytest.raises(Unsure):
        plan_delete("k", None, Unsure("behind", ""), NOW)


@pytest.mark.parametrize(
    ("write", "copies", "awaited"),
    [
        (KeyWrite("k", b"1"), 1, []),
        (LIVE, 1, []),
        (KeyWrite("k", b"1", Absent()), 1, ["catching_up"]),
        (KeyWrite.delete("k"), 1, ["catching_up"]),
        (KeyWrite("k", b"1"), 2, ["starting"]),
        (KeyWrite.delete("k"), "all", ["catching_up", "starting"]),
    ],
)
def test_write_waits_only_for_information_that_decides_its_result(write, copies, awaited):
    def waits_while(state):
        waits = client_rules.waits_before_write(node(**{state: True}), [write], copies)
        return any(wait.condition() for wait in waits)

    assert list(filter(waits_while, ["catching_up", "starting"])) == awaited
