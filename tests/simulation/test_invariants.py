import pytest

from gossip.core.effects import Reply
from gossip.core.events import RequestId
from gossip.core.replica.entries import Entry
from gossip.sim.disk import Disk
from gossip.sim.invariants import InvariantBroken, Ledger, Request

OLD, NEW = Entry("key", 1, b"1"), Entry("key", 2, b"2")


def disk_with(*entries: Entry) -> Disk:
    return Disk(entries={entry.key: entry for entry in entries})


def acknowledge(
    ledger: Ledger,
    entry: Entry = NEW,
    *,
    host: str = "a",
    before: Entry | None = None,
    value: bytes | None = b"2",
    visible: Entry | None = NEW,
    disk: Disk | None = None,
) -> None:
    request = ledger.ask("a", Request("key", value, before))
    ledger.answer(host, Reply(request, (entry,)), lambda _: visible, disk or disk_with(NEW))


def test_the_ledger_records_an_acknowledged_write() -> None:
    ledger = Ledger()
    acknowledge(ledger, before=OLD)
    assert ledger.acknowledged == {"key": NEW}
    assert (ledger.answers, ledger.unanswered) == (1, 0)


def test_a_later_entry_satisfies_the_promise_of_a_write() -> None:
    ledger = Ledger()
    winner = Entry("key", 3, b"3")
    acknowledge(ledger, visible=winner, disk=disk_with(winner))
    assert ledger.missing({"key": winner}.get) == []


def test_a_refusal_promises_nothing() -> None:
    ledger = Ledger()
    request = ledger.ask("a", Request("key", b"2", None))
    ledger.answer("a", Reply(request, (), refused="journal"), lambda _: None, Disk())
    assert (ledger.acknowledged, ledger.refused["journal"]) == ({}, 1)


def test_acknowledging_a_write_before_it_is_durable_breaks_the_promise() -> None:
    with pytest.raises(InvariantBroken, match="durable"):
        acknowledge(Ledger(), disk=disk_with(OLD))


def test_acknowledging_a_write_before_it_is_visible_breaks_the_promise() -> None:
    with pytest.raises(InvariantBroken, match="visible"):
        acknowledge(Ledger(), visible=OLD)


def test_an_answer_with_no_later_version_breaks_the_promise() -> None:
    with pytest.raises(InvariantBroken, match="below"):
        acknowledge(Ledger(), before=NEW)


def test_an_answer_with_another_value_breaks_the_promise() -> None:
    with pytest.raises(InvariantBroken, match="another write"):
        acknowledge(Ledger(), value=b"3")


def test_an_answer_by_another_host_breaks_the_promise() -> None:
    with pytest.raises(InvariantBroken, match="not asked"):
        acknowledge(Ledger(), host="b")


def test_a_second_answer_breaks_the_promise() -> None:
    ledger = Ledger()
    acknowledge(ledger)
    with pytest.raises(InvariantBroken, match="twice"):
        ledger.answer("a", Reply(RequestId(1), (NEW,)), lambda _: NEW, disk_with(NEW))


def test_an_answer_without_entry_or_refusal_breaks_the_promise() -> None:
    ledger = Ledger()
    request = ledger.ask("a", Request("key", b"2", None))
    with pytest.raises(InvariantBroken, match="neither"):
        ledger.answer("a", Reply(request, ()), lambda _: None, Disk())


def test_an_answer_for_a_part_of_a_batch_breaks_the_promise() -> None:
    ledger = Ledger()
    request = ledger.ask("a", Request("key", b"2", None), Request("other", b"3", None))
    with pytest.raises(InvariantBroken, match="a part"):
        ledger.answer("a", Reply(request, (NEW,)), lambda _: NEW, disk_with(NEW))


TOMBSTONE = Entry("key", 2, None)
EXPIRED = Entry("key", 1, b"1", expires_at=5)


def report_not_found(
    *stored: Entry, before: Entry | None = None, conditional: bool = False, warned: bool = False
) -> Ledger:
    ledger, disk = Ledger(), disk_with(*stored)
    request = ledger.ask("a", Request("key", None, before, conditional))
    ledger.answer("a", Reply(request), disk.entries.get, disk, warned=warned)
    return ledger


def test_tombstone_of_missing_key_counts_as_acknowledged() -> None:
    assert report_not_found(TOMBSTONE, before=EXPIRED).acknowledged == {"key": TOMBSTONE}


@pytest.mark.parametrize("stored", [(), (EXPIRED,)])
def test_delete_of_missing_key_requires_new_tombstone(stored: tuple[Entry, ...]) -> None:
    with pytest.raises(InvariantBroken, match="no tombstone"):
        report_not_found(*stored, before=next(iter(stored), None))


@pytest.mark.parametrize("reason", ["conditional", "warned"])
def test_tombstone_is_optional_for_conditional_delete_or_after_warning(reason: str) -> None:
    assert report_not_found(**{reason: True}).acknowledged == {}


def test_missing_returns_acknowledged_entries_that_a_node_lacks() -> None:
    ledger = Ledger()
    acknowledge(ledger)
    assert ledger.missing({"key": OLD}.get) == [NEW]


def test_a_restarted_node_without_an_entry_of_its_disk_breaks_the_promise() -> None:
    ledger = Ledger()
    ledger.check_restored("a", disk_with(NEW), {"key": NEW}.get)
    with pytest.raises(InvariantBroken, match="a restarted"):
        ledger.check_restored("a", disk_with(NEW), {"key": OLD}.get)


def test_a_lost_disk_cancels_only_promises_for_entries_on_no_other_disk() -> None:
    ledger = Ledger()
    acknowledge(ledger)
    ledger.release([disk_with(), disk_with(NEW)])
    assert ledger.acknowledged == {"key": NEW}
    ledger.release([disk_with(OLD)])
    assert ledger.acknowledged == {}
