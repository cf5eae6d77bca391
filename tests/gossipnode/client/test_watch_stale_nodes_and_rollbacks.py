"""When a watch reverts to older data, and when it switches nodes. The clock is virtual."""

from collections.abc import Mapping

import pytest

from gossipnode.client import Change, Member, Unavailable, Unreachable
from gossipnode.client.endpoints import KeyPage, Roster
from gossipnode.client.failover import NodeSelector
from gossipnode.client.watch import Watcher
from gossipnode.client.watch_targets import KeysTarget, MembersTarget
from tests.gossipnode.client.responses import event, written
from tests.gossipnode.client.virtual import SILENT, Clock, respond

OLD = (
    Change("changed", "old", 1),
    Change("deleted", "kept", 1),
    Change("revived", None, 1, None, True),
)
NEW = (
    *(Change("added", 1, 5), Change("changed", "new", 5)),
    *(Change("deleted", version=5, deleted=True), Change("revived", 1, 5)),
)


def values(changes: tuple[Change, ...] | list[Change]) -> dict[str, object]:
    last = {change.key: change for change in changes}
    return {key: change.value for key, change in last.items() if not change.deleted}


class WatchHarness:
    """Drives a `Watcher` against fake nodes in the way that a client does.

    Tests set the data of each node in `states`, and its `Gossip-Stale` header in `marks`.
    """

    def __init__(self, *states: tuple[Change, ...], is_busy: bool = False) -> None:
        self.clock, self.states = Clock(), list(states)
        self.marks: Mapping[int, str] = {}
        self.reported: list[Change] = []
        keys = KeysTarget("", current=True, exact=False, clock=self.clock)
        self.following = Watcher(keys, NodeSelector(len(states), self.clock), retries=0)
        self._is_busy = is_busy
        self._connect()

    def fail(self) -> None:
        self.following.retry_delay(Unavailable("gone"))
        self._connect()

    def run(self, seconds: int) -> dict[str, object]:
        """Advance the clock, and return the values that result from all changes reported so far."""
        for _ in range(seconds // 2):
            self.clock.now += 2
            beat = f": {self.marks.get(self.following.node, '')}\n\n".encode()
            self._receive(event("peer_joined") if self._is_busy else beat)
        return values(self.reported)

    def _connect(self, *, resumed: bool = False) -> None:
        self.query = self.following.request()["params"]
        started = None if resumed else self.clock.now
        self._started: float | None = started or self._started
        self._receive(event("hello", 0, resumed=resumed, startedAt=self._started))

    def _receive(self, part: bytes) -> None:
        following = self.following
        self.reported += following.receive(part)
        while following.to_read is not None:
            node = following.attempts(10).begin()
            if self.marks.get(node) == SILENT:
                assert following.retry_delay(Unreachable("gone")) == 0
                self._connect(resumed=True)
                return
            page = KeyPage(self.states[node], None, self.marks.get(node, ""))
            self.reported += following.take(page)
        respond(following.probes(), self.marks)
        if following.should_reconnect():
            node = following.node
            following.retry_delay(None)
            self._connect(resumed=following.node == node)


@pytest.mark.parametrize("is_busy", [False, True])
@pytest.mark.parametrize("count", [1, 3])
def test_watch_reports_older_data_30_seconds_after_nodes_are_restored_from_backup(
    count: int, is_busy: bool
) -> None:
    watcher = WatchHarness(*[NEW] * count, is_busy=is_busy)
    watcher.states = [OLD] * count
    for _ in range(count):
        watcher.fail()
    assert watcher.query["heartbeat"] == "2"
    assert watcher.run(28) == values(NEW)
    assert watcher.run(6) == values(OLD)
    count = len(watcher.reported)
    watcher.run(60)
    assert len(watcher.reported) == count


def test_watch_postpones_accepting_rolled_back_data_after_failure_or_stale_response() -> None:
    """The watch accepts older data after 30 seconds. Each of these events restarts that timer."""
    watcher = WatchHarness(NEW)
    watcher.states = [OLD]
    watcher.fail()
    watcher.run(26)
    watcher.fail()
    watcher.run(26)
    watcher.marks = {0: "behind"}
    assert watcher.run(100) == values(NEW)
    watcher.marks = {}
    assert watcher.run(28) == values(NEW)
    assert watcher.run(10) == values(OLD)


def test_watch_reports_nothing_if_lagging_node_catches_up_in_time() -> None:
    watcher = WatchHarness(NEW)
    before = list(watcher.reported)
    for _ in range(3):
        watcher.states = [OLD]
        watcher.run(24)
        watcher.states = [NEW]
        watcher.run(8)
    assert watcher.reported == before


@pytest.mark.parametrize("marks", [{}, {1: SILENT}, {1: "minority"}])
def test_watch_does_not_revert_to_older_value_from_lagging_node(
    marks: dict[int, str],
) -> None:
    watcher = WatchHarness(OLD, NEW)
    watcher.fail()
    watcher.run(12)
    if marks:
        watcher.states[1] = OLD
    watcher.marks = marks
    assert (watcher.run(200), watcher.following.node) == (values(NEW), 0)


def test_watch_reverts_to_older_value_after_cluster_loses_latest_value() -> None:
    watcher = WatchHarness(OLD, NEW)
    watcher.fail()
    assert (watcher.run(12), watcher.following.node) == (values(NEW), 0)
    watcher.states[1] = ()
    assert watcher.run(30) == values(NEW)
    assert watcher.run(50) == values(OLD)


def test_watch_reverts_to_older_version_of_key_if_node_keeps_serving_that_version() -> None:
    watcher = WatchHarness(NEW, is_busy=True)
    watcher.states = [(Change("changed", "older", 3),)]
    assert list(watcher.following.receive(written("changed", "older", 3, 1))) == []
    assert watcher.run(64) == {"changed": "older"}


@pytest.mark.parametrize("is_busy", [False, True])
def test_watch_fails_over_from_stale_node_and_fails_back(is_busy: bool) -> None:
    watcher = WatchHarness(NEW, NEW, NEW, is_busy=is_busy)
    before = list(watcher.reported)
    for marks, node in (({0, 1, 2}, 0), ({0, 1}, 2), (set(), 0)):
        watcher.marks = dict.fromkeys(marks, "minority")
        watcher.run(12)
        assert watcher.following.node == node
    assert watcher.reported == before


def test_stale_member_list_does_not_report_removals() -> None:
    member, members = Member("a", "active", None, None, "", "", None), MembersTarget(current=False)
    assert list(members.take(Roster([member], stale=""))) == []
    for _ in range(3):
        assert list(members.take(Roster([], stale="minority"))) == []
    assert [each.status for each in members.take(Roster([], stale=""))] == ["removed"]
