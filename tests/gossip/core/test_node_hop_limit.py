"""An explicit `GOSSIP_MAX_TTL` limits the hop count of both sent and forwarded frames."""

import pytest

from gossip.core.machine.events import StopRequested
from tests.support.core.core_harness import hops, mesh, sent
from tests.support.core.frames import entry, row, rows, sync


@pytest.mark.parametrize(("most", "left"), [(1, []), (2, [0]), (4, [2])])
@pytest.mark.parametrize("said", [{"hops": 9}, {}], ids=["pushed", "as by repair"])
def test_forwarded_entry_hops_are_capped_at_max_ttl_minus_two(
    most: int, left: list[int], said: dict[str, int]
) -> None:
    subject = mesh(max_ttl=most, max_ttl_is_set=True)
    subject.receive(1, rows(row("far")))
    effects = subject.receive(1, sync("a", entry(), **said)) + subject.wait(0.1)
    assert hops(effects, 2) == left


@pytest.mark.parametrize(("most", "left"), [(1, []), (3, [1])])
def test_forwarded_membership_entry_hops_are_capped_at_max_ttl_minus_two(
    most: int, left: list[int]
) -> None:
    subject = mesh(max_ttl=most, max_ttl_is_set=True)
    effects = subject.receive(1, rows(row("far"), hops=9)) + subject.wait(0.2)
    assert [frame["hops"] for frame in sent(effects, 2) if "hops" in frame] == left


def test_local_writes_and_leave_messages_start_with_hop_count_of_max_ttl_minus_one() -> None:
    subject = mesh(max_ttl=2, max_ttl_is_set=True)
    subject.legacy(3, "legacy")
    subject.receive(1, rows(row("far")))
    subject.wait(0.2)
    assert hops(subject.write("k", b"1"), 2) == [1]
    stopped = subject.handle(StopRequested())
    assert [frame["hops"] for frame in sent(stopped, 2) if "hops" in frame] == [1]
    assert [frame["ttl"] for frame in sent(stopped, 3) if frame["type"] == "leave"] == [1]
