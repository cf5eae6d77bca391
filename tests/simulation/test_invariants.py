import pytest

from gossip.core.machine.effects import Reply
from gossip.core.machine.events import RequestId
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


def test_write_checker_records_an_acknowledged_write() -> None:
    ledger = Ledger()
    acknowledge(ledger, before=OLD)
    assert ledger.acknowledged == {"key": NEW}
    assert (ledger.answers, ledger.unanswered) == (1, 0)


def test_write_checker_accepts_newer_entry_in_place_of_acknowledged_write() -> None:
    ledger = Ledger()
    winner = Entry("key", 3, b"3")
    acknowledge(ledger, visible=winner, disk=disk_with(winner))
    assert ledger.missing({"key": winner}.get) == []


def test_rejected_write_is_not_recorded_as_acknowledged() -> None:
    ledger = Ledger()
    request = ledger.ask("a", Request("key", b"2", None))
    ledger.answer("a", Reply(request, (), refused="journal"), lambda _: None, Disk())
    assert (ledger.acknowledged, ledger.refused["journal"]) == ({}, 1)


def test_write_checker_rejects_acknowledgement_before_write_is_durable() -> None:
    with pytest.raises(InvariantBroken, match="durable"):
        acknowledge(Ledger(), disk=disk_with(OLD))


def test_write_checker_rejects_acknowledgement_before_write_is_visible() -> None:
    with pytest.raises(InvariantBroken, match="visible"):
        acknowledge(Ledger(), visible=OLD)


def test_write_checker_rejects_reply_whose_version_is_not_newer() -> None:
    with pytest.raises(InvariantBroken, match="below"):
        acknowledge(Ledger(), before=NEW)


def test_write_checker_rejects_reply_with_different_value() -> None:
    with pytest.raises(InvariantBroken, match="another write"):
        acknowledge(Ledger(), value=b"3")


def test_write_checker_rejects_reply_from_wrong_host() -> None:
    with pytest.raises(InvariantBroken, match="not asked"):
        acknowledge(Ledger(), host="b")


def test_write_checker_rejects_duplicate_reply() -> None:
    ledger = Ledger()
    acknowledge(ledger)
    with pytest.raises(InvariantBroken, match="twice"):
        ledger.answer("a", Reply(RequestId(1), (NEW,)), lambda _: NEW, disk_with(NEW))


def test_write_checker_rejects_reply_with_neither_entry_nor_refusal() -> None:
    ledger = Ledger()
    request = ledger.ask("a", Request("key", b"2", None))
    with pytest.raises(InvariantBroken, match="neither"):
        ledger.answer("a", Reply(request, ()), lambda _: None, Disk())


def test_write_checker_rejects_reply_that_covers_only_part_of_batch() -> None:
    ledger = Ledger()
    request = ledger.ask("a", Request("key", b"2", None), Request("other", b"3", None))
    with pytest.raises(InvariantBroken, match="a part"):
        ledger.answer("a", Reply(request, (NEW,)), lambda _: NEW, disk_with(NEW))


TOMBSTONE = Entry("key", 2, None)
EXPIRED = Entry("key", 1, b"1", expires_at=5)


def report_not_found(
    *stored: Entry, before: Entry | None = None, conditional: bool = False
) -> Ledger:
    ledger, disk = Ledger(), disk_with(*stored)
    request = ledger.ask("a", Request("key", None, before, conditional))
    ledger.answer("a", Reply(request), disk.entries.get, disk)
    return ledger


def test_write_checker_records_delete_of_missing_key_as_acknowledged_write() -> None:
    assert report_not_found(TOMBSTONE, before=EXPIRED).acknowledged == {"key": TOMBSTONE}


@pytest.mark.parametrize("stored", [(), (EXPIRED,)])
def test_write_checker_requires_new_tombstone_for_delete_of_missing_key(
    stored: tuple[Entry, ...],
) -> None:
    with pytest.raises(InvariantBroken, match="no tombstone"):
        report_not_found(*stored, before=next(iter(stored), None))


def test_write_checker_needs_no_tombstone_for_conditional_delete() -> None:
    assert report_not_found(conditional=True).acknowledged == {}


def test_write_checker_lists_acknowledged_writes_that_a_node_is_missing() -> None:
    ledger = Ledger()
    acknowledge(ledger)
    assert ledger.missing({"key": OLD}.get) == [NEW]


def test_write_checker_rejects_restart_that_loses_stored_entry() -> None:
    ledger = Ledger()
    ledger.check_restored("a", disk_with(NEW), {"key": NEW}.get)
    with pytest.raises(InvariantBroken, match="a restarted"):
        ledger.check_restored("a", disk_with(NEW), {"key": OLD}.get)


def test_write_checker_stops_tracking_a_write_when_its_last_copy_on_disk_is_lost() -> None:
    ledger = Ledger()
    acknowledge(ledger)
    ledger.release([disk_with(), disk_with(NEW)])
    assert ledger.acknowledged == {"key": NEW}
    ledger.release([disk_with(OLD)])
    assert ledger.acknowledged == {}
