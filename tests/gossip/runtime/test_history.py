from gossip.runtime.history import MAX_RECORDS, SAMPLE, History, Record


def remembered() -> tuple[History, list[Record]]:
    """Return a history and the records that it stored."""
    kept: list[Record] = []
    return History(kept.append), kept


def test_record_numbers_continue_after_restart() -> None:
    history, kept = remembered()
    history.restore([Record(7, 1, "started"), Record(8, 2, "stopped")])
    history.add(3, "started", "0.2.0")
    assert kept == [Record(9, 3, "started", "0.2.0")]
    assert [record.number for record in history.page()] == [9, 8, 7]


def test_page_filters_by_kind_and_excludes_samples_by_default() -> None:
    history, _ = remembered()
    for kind in ("a", SAMPLE, "b", "a"):
        history.add(1, kind)
    assert [record.number for record in history.page()] == [4, 3, 1]
    assert [record.number for record in history.page("a", limit=1)] == [4]
    assert [record.number for record in history.page("a", before=4)] == [1]
    assert [record.number for record in history.page(SAMPLE)] == [2]


def test_full_history_drops_oldest_record() -> None:
    history, _ = remembered()
    for _ in range(MAX_RECORDS + 1):
        history.add(1, "a")
    numbers = [record.number for record in history.page()]
    assert (len(numbers), numbers[-1]) == (MAX_RECORDS, 2)
