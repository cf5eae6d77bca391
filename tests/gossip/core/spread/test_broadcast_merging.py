"""Tests for merging received entries in time slices, and for forwarding the new ones."""

import pytest

from gossip.core.fields import to_json
from gossip.core.limits import Limits
from gossip.core.machine.events import FrameReceived, LinkBlocked, LinkId
from tests.support.core.core_harness import Subject, hops, mesh, pushed, stored
from tests.support.core.frames import entry, exchange, row, sync
from tests.support.core.member_table import deliver_rows, pushed_rows


def linked_to(peers: list[str], me: str = "m") -> Subject:
    subject = Subject(node_id=me)
    for link, peer in enumerate(peers, 1):
        subject.joined(link, peer)
    subject.wait(0.2)
    return subject


def test_fewer_entries_are_merged_per_time_slice_if_entries_are_large() -> None:
    def merged_at_once(size: int) -> int:
        entries = [entry(f"k{number}", value=to_json("v" * size)) for number in range(50)]
        return len(stored(mesh().step(FrameReceived(LinkId(1), to_json(sync("a", *entries))))))

    assert 0 < merged_at_once(15_000) < merged_at_once(1) == 50


def test_entry_is_forwarded_on_eager_links_and_counted_in_stats() -> None:
    peers = list("ndzcbyax")
    subject = linked_to(peers, me="m")
    subject.receive(peers.index("y") + 1, exchange("y", "eager", chosen=True))
    before = subject.node.stats.forwarded
    effects = subject.receive(1, sync("n", entry(), hops=1)) + subject.wait(0.1)
    # The node chose its neighbours "d" and "n", but "n" sent the entry. "y" chose the node.
    assert {peer for link, peer in enumerate(peers, 1) if pushed(effects, link)} == {"d", "y"}
    assert subject.node.stats.forwarded == before + 2


def test_entry_from_legacy_node_is_forwarded_even_with_no_hops_left() -> None:
    subject = mesh()
    subject.legacy(3, "p")
    assert hops(subject.receive(3, sync("p", entry(), hops=0)) + subject.wait(0.1), 1)


def test_membership_entry_is_not_forwarded_to_peer_that_also_sent_it() -> None:
    subject = linked_to(["a", "b", "c"])
    for link in (1, 2):
        deliver_rows(subject, row("x"), link=link, hops=1)
    effects = subject.wait(0.2)
    assert [link for link in (1, 2, 3) if "x" in pushed_rows(effects, link)] == [3]


def test_later_membership_entries_do_not_postpone_scheduled_flush() -> None:
    subject = linked_to(["a", "b"])
    deliver_rows(subject, row("x"), hops=1)
    due = subject.timers["flush-members"].at
    deliver_rows(subject, row("y"), hops=1)
    assert subject.timers["flush-members"].at == due


def blocked(waiting: int) -> Subject:
    """Return a node with `waiting` entries queued on blocked connection 1, whose limit is ten."""
    subject = mesh(1, limits=Limits(outbox_entries=10))
    subject.handle(LinkBlocked(LinkId(1)))
    for number in range(waiting):
        subject.write(f"k{number}", b"1")
    return subject


@pytest.mark.parametrize(("waiting", "backed_up"), [(4, False), (6, True)])
def test_blocked_connection_counts_as_congested_once_its_queue_is_over_half_full(
    waiting: int, backed_up: bool
) -> None:
    node = blocked(waiting).node
    [link] = node._context.links
    assert node._replica.broadcaster.is_backed_up(link) is backed_up


def test_closing_connection_discards_push_queue() -> None:
    subject = blocked(4)
    subject.lose(1)
    assert subject.node._replica.broadcaster._queue.fullness(LinkId(1)) == 0


def test_writable_connection_does_not_count_as_congested_despite_queued_entries() -> None:
    subject = mesh(limits=Limits(outbox_entries=10))
    deliver_rows(subject, *(row(f"x{number}") for number in range(8)), hops=1)
    node = subject.node
    assert not any(map(node._table.broadcaster.is_backed_up, node._context.links))


def test_membership_entries_are_not_rate_limited() -> None:
    subject = linked_to([f"p{number}" for number in range(34)])
    for link in range(40, 55):
        assert f"p{link}" in pushed_rows(subject.joined(link, f"p{link}") + subject.wait(0.02), 1)


def test_peers_are_asked_to_forward_a_write_in_large_full_mesh() -> None:
    subject = linked_to([f"p{number}" for number in range(34)])
    assert hops(subject.write("k", b"1"), 1) not in ([], [0])


def test_queue_is_flushed_early_when_frame_is_full() -> None:
    subject = mesh()
    subject.write("first", b"1")
    value = to_json("v" * 50_000)
    count = Limits().frame_sent // len(value) + 1
    effects = [each for number in range(count) for each in subject.write(f"k{number}", value)]
    assert len(pushed(effects, 1)) == count


def test_entries_from_peers_are_forwarded_without_batching_delay_in_large_mesh() -> None:
    subject = linked_to([f"p{number}" for number in range(34)])
    subject.wait(2)
    for number in range(15):
        assert pushed(subject.receive(1, sync("p0", entry(f"k{number}"), hops=1)))
        subject.wait(0.02)


@pytest.mark.slow
def test_local_writes_are_rate_limited_when_mixed_with_forwarded_entries() -> None:
    subject, effects = linked_to([f"p{number}" for number in range(34)]), []
    for number in range(400):
        effects += subject.write(f"own{number}", b"1")
        effects += subject.receive(1, sync("p0", entry(f"their{number}"), hops=1))
        effects += subject.wait(0.01)
    assert len(hops(effects, 1)) < 30
