"""Which node a client chooses while nodes become stale, fail and recover.

A node is stale if it sends a `Gossip-Stale` header. In these tests, `marks` maps the index of a
node to the value of that header.
"""

from collections.abc import Mapping

import pytest

from gossipnode.client import ConditionFailed, KeyMissing
from gossipnode.client.failover import MAX_PROBES, NodeSelector
from gossipnode.client.retry import Attempts
from tests.gossipnode.client.virtual import SILENT, Clock, respond


class Caller:
    """Simulates the node selection of a client, with a virtual clock and no network."""

    def __init__(self, count: int = 3) -> None:
        self.clock = Clock()
        self.nodes = NodeSelector(count, self.clock)
        self.probed: list[int] = []

    def call(
        self, marks: Mapping[int, str], *, is_read: bool = True, only: int | None = None
    ) -> int:
        """Simulate one call, and return the index of the node whose response the client uses."""
        attempts = Attempts(self.nodes, 0, 10.0, is_read=is_read, only=only)
        self.probed += respond(attempts.probes(), marks)
        while True:
            node = attempts.begin()
            self.nodes.note(node, marks.get(node, ""))
            attempts.succeed()
            self.probed += respond(attempts.probes_after_response(), marks)
            if not attempts.must_repeat:
                return node

    def seconds_to_return(self, *, is_read: bool = True, step: float = 1.0) -> float:
        began = self.clock.now
        while self.call({}, is_read=is_read) != 0:
            self.clock.now += step
            assert self.clock.now - began < 100
        return self.clock.now - began


@pytest.mark.parametrize("mark", ["minority", "worker", "behind", "provisional", "unheard-of"])
def test_client_fails_over_from_stale_node_to_healthy_node(mark: str) -> None:
    marks, writer = {0: mark, 1: mark}, Caller()
    assert Caller().call(marks) == 2
    assert [writer.call(marks, is_read=False) for _ in range(2)] == [0, 2]


def test_client_keeps_current_node_and_limits_health_checks_if_no_node_is_healthy() -> None:
    caller = Caller()
    for _ in range(100):
        assert caller.call({0: "minority", 1: "minority", 2: SILENT}) == 0
        caller.clock.now += 0.09
    assert (caller.probed.count(1), caller.probed.count(2)) == (5, 1)


def test_each_call_makes_limited_number_of_health_checks_on_unresponsive_nodes() -> None:
    caller, marks = Caller(64), dict.fromkeys(range(1, 63), SILENT) | {0: "minority"}
    caller.call(marks)
    assert len(caller.probed) == MAX_PROBES
    assert [caller.call(marks) for _ in range(15)][-1] == 63


@pytest.mark.parametrize("is_read", [True, False])
def test_client_makes_no_health_checks_if_first_node_is_healthy_or_the_only_one(
    is_read: bool,
) -> None:
    several, single = Caller(), Caller(1)
    for _ in range(2):
        assert several.call({}, is_read=is_read) == 0
        assert single.call({0: "minority"}, is_read=is_read) == 0
        several.clock.now = single.clock.now = several.clock.now + 60
    assert several.probed == single.probed == []


def test_incomplete_key_listing_causes_failover_for_reads_but_not_for_writes() -> None:
    caller = Caller()
    assert caller.call({0: "partial"}) == 1
    assert caller.call({}, is_read=False) == 0


@pytest.mark.parametrize("is_read", [True, False])
def test_call_bound_to_one_node_does_not_fail_over_when_node_is_stale(is_read: bool) -> None:
    caller = Caller()
    assert caller.call({0: "minority"}) == 1
    assert caller.call({0: "minority"}, is_read=is_read, only=0) == 0
    assert caller.call({0: "minority"}) == 1


def test_read_after_failed_conditional_write_goes_to_same_node_even_if_stale() -> None:
    caller = Caller()
    attempts = Attempts(caller.nodes, 0, 10.0, is_read=False, only=0)
    attempts.begin()
    with pytest.raises(ConditionFailed):
        attempts.retry_delay(ConditionFailed())
    assert [caller.call({0: "minority"}) for _ in range(2)] == [0, 1]


def test_failback_delay_grows_after_each_failure_and_resets_when_stable() -> None:
    caller, waits = Caller(), []
    for calm in (0, 0, 0, 0, 0, 0, 200):
        caller.clock.now += calm
        assert caller.call({0: "minority"}) != 0
        waits.append(caller.seconds_to_return())
    assert waits == [8, 12, 22, 42, 62, 62, 8]


def test_continuous_writes_postpone_failback_for_one_minute() -> None:
    caller = Caller()
    caller.call({0: "minority"})
    assert 60 < caller.seconds_to_return(is_read=False, step=0.5) < 65


def test_read_goes_to_node_of_previous_write_during_failback() -> None:
    caller = Caller()
    caller.call({0: "minority"})
    for _ in range(200):
        written_at = caller.call({}, is_read=False)
        caller.clock.now += 0.5
        assert caller.call({}) == written_at
    assert written_at == 0


def test_read_after_delete_of_missing_key_goes_to_same_node() -> None:
    caller = Caller()
    caller.call({0: "minority"})
    for _ in range(200):
        attempts = Attempts(caller.nodes, 0, 10.0, is_read=False)
        respond(attempts.probes(), {})
        deleted_at = attempts.begin()
        caller.nodes.note(deleted_at, "")
        with pytest.raises(KeyMissing):
            attempts.retry_delay(KeyMissing())
        caller.clock.now += 0.3
        assert caller.call({}) == deleted_at
    caller.clock.now += 1
    assert caller.call({}) == 0


def test_concurrent_calls_share_one_health_check_of_fallback_node() -> None:
    nodes = NodeSelector(2, Clock())
    nodes.note(0, "minority")
    pending = [list(Attempts(nodes, 0, 10.0, is_read=False).probes()) for _ in range(3)]
    assert [len(probes) for probes in pending] == [1, 0, 0]
