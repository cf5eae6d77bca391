"""The consistency checker finds each kind of violation, and tolerates only the known limits."""

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.sim.history import (
    FaultKind,
    Read,
    WriteInvoked,
)
from tests.simulation.histories import Tale


def spread(nodes: str = "ab", ttl: float | None = None) -> Tale:
    """Return a history in which all nodes returned the value 1 ten seconds ago."""
    return Tale(nodes).write("a", b"1", ttl).read(nodes, b"1").wait(10)


class TestOrder:
    def test_ordinary_overwrite_has_no_findings(self) -> None:
        assert spread().write("b", b"2").read("ab", b"2").found() == set()

    @pytest.mark.parametrize("ahead", [-180.0, 180.0])
    def test_overwrite_must_win_even_if_writer_clock_is_wrong(self, ahead: float) -> None:
        tale = spread().fault("b", FaultKind.CLOCK, amount=ahead).write("b", b"2")
        assert tale.read("ab", b"1").found() == {"lost"}

    def test_write_order_is_transitive_across_nodes(self) -> None:
        tale = Tale("abc").write("a", b"1").read("b", b"1").write("b", b"2").read("c", b"2")
        assert "lost" in tale.write("c", b"3").read("c", b"1").read("abc", b"3").found()

    @pytest.mark.parametrize("winner", [b"1", b"2"])
    def test_either_of_two_concurrent_writes_may_win(self, winner: bytes) -> None:
        assert Tale().write("a", b"1").write("b", b"2").read("ab", winner).found() == set()

    def test_later_write_must_win_if_clocks_are_correct(self) -> None:
        tale = Tale().write("a", b"1").wait(5).write("b", b"2")
        assert tale.read("ab", b"1").found() == {"lost"}

    def test_write_from_fast_clock_may_beat_later_independent_write(self) -> None:
        tale = Tale().fault("a", FaultKind.CLOCK, 1, amount=180).write("a", b"1").wait(5)
        assert tale.write("b", b"2").read("ab", b"1").found() == set()

    def test_write_must_win_over_delete_that_the_writing_node_has_already_seen(self) -> None:
        tale = spread().fault("b", FaultKind.CLOCK, amount=-180).write("a", None).read("b", None)
        assert tale.write("b", b"2").read("ab", None).found() == {"lost"}

    def test_a_deleted_key_must_not_come_back(self) -> None:
        tale = spread().write("a", None).read("b", None).read("b", b"1")
        assert tale.read("ab", None).found() == {"back"}

    def test_a_node_must_not_return_to_a_value_that_it_replaced(self) -> None:
        tale = Tale("abc").write("a", b"1").write("b", b"2").read("c", b"1").read("c", b"2")
        assert tale.read("abc", b"1").found() == {"back"}


class TestValues:
    def test_value_that_no_client_wrote_is_reported_as_invented(self) -> None:
        assert spread().read("b", b"3").read("b", b"1").found() == {"invented"}

    def test_a_refused_write_must_not_appear(self) -> None:
        tale = Tale()
        assert tale.answer(tale.ask("a", b"1"), "journal").read("ab", b"1").found() == {"refused"}

    def test_rejected_delete_must_not_remove_key(self) -> None:
        tale = spread()
        assert tale.answer(tale.ask("a", None), "journal").read("ab", None).found() == {"lost"}

    @pytest.mark.parametrize("value", [b"1", b"2"])
    def test_an_unanswered_write_may_or_may_not_happen(self, value: bytes) -> None:
        tale = spread()
        tale.ask("a", b"2")
        assert tale.read("ab", value).found() == set()

    def test_data_above_150_percent_of_quota_is_reported(self) -> None:
        for size, found in (150, set()), (151, {"quota"}):
            assert Tale().write("a", b"x" * size).read("ab", b"x" * size).found() == found

    def test_the_quota_must_not_refuse_a_delete(self) -> None:
        tale = spread()
        assert tale.answer(tale.ask("a", None), "quota").found() == {"quota"}


def only_on_a() -> Tale:
    """Node a acknowledged the value 1 five seconds ago, and node b hasn't received it yet."""
    return Tale().write("a", b"1").read("a", b"1").wait(5)


class TestDeletesOfMissingKeys:
    @pytest.mark.parametrize(("value", "found"), [(None, set()), (b"1", {"back"})])
    def test_delete_must_beat_earlier_write(self, value: bytes | None, found: set[str]) -> None:
        assert only_on_a().not_found("b").read("ab", value).found() == found

    def test_delete_must_not_beat_later_write(self) -> None:
        tale = Tale().not_found("b").wait(5).write("a", b"1")
        assert tale.read("ab", None).found() == {"lost"}

    def test_delete_on_node_with_slow_clock_may_lose_to_earlier_write(self) -> None:
        tale = only_on_a().fault("b", FaultKind.CLOCK, 1, amount=-180).not_found("b")
        assert tale.wait(5).read("ab", b"1").found() == set()

    def test_conditional_delete_does_not_have_to_beat_earlier_write(self) -> None:
        assert only_on_a().not_found("b", conditional=True).read("ab", b"1").found() == set()

    def test_conditional_delete_of_locally_missing_key_must_not_remove_value_elsewhere(
        self,
    ) -> None:
        assert only_on_a().not_found("b", conditional=True).read("ab", None).found() == {"lost"}

    @pytest.mark.parametrize(("tale", "found"), [(spread, {"quota"}), (Tale, set())])
    def test_quota_may_refuse_only_delete_of_missing_key(self, tale, found: set[str]) -> None:
        tale = tale()
        asked = WriteInvoked(tale.now, "a", "k", None)
        tale.history.add(asked)
        assert tale.answer(asked, "quota").found() == found

    def test_not_found_is_wrong_if_node_has_value(self) -> None:
        assert spread().not_found("b").read("ab", None).found() == {"missed"}

    def test_not_found_is_correct_after_expiry(self) -> None:
        assert spread(ttl=5).not_found("b").read("ab", None).found() == set()


class TestForgetting:
    def test_an_acknowledged_write_survives_a_kill(self) -> None:
        assert Tale("a").write("a", b"1").restart("a").read("a", None).found() == {"lost"}

    @pytest.mark.parametrize(("shown_for", "found"), [(0.5, set()), (2.0, {"lost"})])
    def test_killed_node_may_lose_only_entries_received_in_last_second(
        self, shown_for: float, found: set[str]
    ) -> None:
        tale = Tale().write("a", b"1").read("b", b"1").wait(shown_for).restart("b")
        assert tale.read("b", None).read("ab", b"1").found() == found

    def test_killed_node_may_lose_entries_received_while_disk_was_failing(self) -> None:
        tale = (
            Tale().fault("b", FaultKind.DISK).write("a", b"1").read("b", b"1").wait(20).restart("b")
        )
        assert tale.read("b", None).read("ab", b"1").found() == set()

    @pytest.mark.parametrize("disk", [FaultKind.WIPED, FaultKind.DAMAGED, FaultKind.RESTORED])
    @pytest.mark.parametrize(("shown_at", "found"), [("a", set()), ("ab", {"lost"})])
    def test_write_may_be_lost_with_a_disk_that_held_the_only_copy(
        self, disk: FaultKind, shown_at: str, found: set[str]
    ) -> None:
        tale = spread().write("a", b"2").read(shown_at, b"2").wait(2).restart("a", disk, amount=5)
        assert tale.read("ab", b"1").found() == found

    def test_corrupt_key_must_return_503_instead_of_not_found(self) -> None:
        def damaged() -> Tale:
            return spread("a").restart("a", FaultKind.DAMAGED).says("a", "damaged: 'k'")

        assert damaged().unsure("a").found() == set()
        assert damaged().read("a", None).found() == {"denied"}

    def test_ready_node_must_not_return_503_for_intact_key(self) -> None:
        assert spread().says("a").unsure("a").read("a", b"1").found() == {"unsure"}

    @pytest.mark.parametrize(("other", "found"), [(b"2", set()), (None, {"lost"})])
    def test_partially_applied_batch_is_reported_as_lost(
        self, other: bytes | None, found: set[str]
    ) -> None:
        tale = Tale("a")
        for key, value in ("k", b"1"), ("other", b"2"):
            tale.history.add(WriteInvoked(tale.now, "a", key, value, batch=1))
        tale.restart("a").history.add(Read(tale.now, "a", {"k": b"1", "other": other}))
        assert tale.found() == found


class TestCopies:
    @pytest.mark.parametrize(("lost", "found"), [("a", {"copies"}), ("ab", set())])
    def test_write_with_two_copies_must_survive_loss_of_one_disk(
        self, lost: str, found: set[str]
    ) -> None:
        tale = Tale("abc").copy("a", b"1", 2, 2).wait(0.01)
        for node in lost:
            tale.restart(node, FaultKind.WIPED)
        assert tale.read("abc", None).found() == found

    def test_a_confirmed_write_has_the_copies_that_the_client_asked_for(self) -> None:
        assert Tale().copy("a", b"1", 2, 1).read("ab", b"1").found() == {"copies"}

    @pytest.mark.parametrize(("active", "found"), [("b", set()), ("bc", {"lost"})])
    def test_write_that_requires_all_copies_must_be_visible_on_every_active_member(
        self, active: str, found: set[str]
    ) -> None:
        tale = spread("abc").copy("a", b"2", "all", len(active) + 1, active).read("c", b"1")
        assert tale.wait(1).read("abc", b"2").found() == found

    @pytest.mark.parametrize("fault", [FaultKind.DISK, FaultKind.CUT])
    @pytest.mark.parametrize("warns", [True, False])
    def test_stopping_node_must_hand_over_data_or_warn(self, fault: FaultKind, warns: bool) -> None:
        tale = spread().fault("b", fault, 60).write("a", b"2").wait(1).fault("a", FaultKind.STOPPED)
        if warns:
            tale.wait(1).logs("a", NoticeKind.NOT_HANDED_OVER)
        assert tale.wait(6).read("b", b"1").found() == (set() if warns else {"dropped"})

    def test_last_node_to_stop_need_not_hand_over_data(self) -> None:
        tale = (
            spread()
            .fault("b", FaultKind.STOPPED)
            .wait(10)
            .write("a", b"2")
            .fault("a", FaultKind.STOPPED)
        )
        assert tale.wait(10).start("b").read("b", b"1").found() == set()


class TestExpiry:
    @pytest.mark.parametrize(
        ("age", "value", "found"),
        [(55, b"1", set()), (55, None, {"early"}), (65, None, set()), (65, b"1", {"late"})],
    )
    def test_key_must_expire_neither_early_nor_late(
        self, age: int, value: bytes | None, found: set[str]
    ) -> None:
        assert spread(ttl=60).wait(age - 10).read("ab", value).found() == found

    @pytest.mark.parametrize(("where", "found"), [("b", set()), ("a", {"early"})])
    def test_key_may_expire_early_only_on_the_node_whose_clock_is_fast(
        self, where: str, found: set[str]
    ) -> None:
        tale = spread(ttl=60).fault("b", FaultKind.CLOCK, 5, amount=180).read(where, None)
        assert tale.wait(10).read("ab", b"1").found() == found

    @pytest.mark.parametrize(("nodes", "found"), [("ab", set()), ("abc", {"early"})])
    def test_key_written_with_slow_clock_must_not_expire_early_if_most_clocks_are_correct(
        self, nodes: str, found: set[str]
    ) -> None:
        tale = Tale(nodes).fault("a", FaultKind.CLOCK, 5, amount=-180).write("a", b"1", ttl=60)
        assert tale.wait(10).read(nodes, None).found() == found

    def test_key_written_with_fast_clock_must_still_expire_after_ttl(self) -> None:
        tale = (
            Tale().fault("a", FaultKind.CLOCK, amount=180).write("a", b"1", ttl=10).read("ab", b"1")
        )
        assert tale.wait(20).read("ab", b"1").found() == {"late"}

    @pytest.mark.parametrize(("age", "found"), [(65, set()), (80, {"late"})])
    def test_key_may_expire_one_minute_late_if_writer_with_fast_clock_dies(
        self, age: int, found: set[str]
    ) -> None:
        tale = (
            Tale().fault("a", FaultKind.CLOCK, amount=180).write("a", b"1", ttl=10).read("ab", b"1")
        )
        assert tale.fault("a", FaultKind.KILLED).wait(age).read("b", b"1").found() == found


class TestLeases:
    @pytest.mark.parametrize(("age", "found"), [(10, {"lease"}), (60, set())])
    def test_a_lease_has_one_holder_at_a_time(self, age: int, found: set[str]) -> None:
        tale = Tale().write("a", b"1", 60, if_absent=True).wait(age)
        assert tale.write("a", b"2", 60, if_absent=True).read("ab", b"2").found() == found

    def test_only_one_of_two_concurrent_lease_requests_may_succeed(self) -> None:
        tale = Tale()
        first, second = (tale.ask("a", value, 60, if_absent=True) for value in (b"1", b"2"))
        assert tale.answer(first).answer(second).read("ab", b"2").found() == {"lease"}

    @pytest.mark.parametrize(("nodes", "found"), [("ab", set()), ("abc", {"lease"})])
    def test_fast_clock_must_not_end_lease_early_if_most_clocks_are_correct(
        self, nodes: str, found: set[str]
    ) -> None:
        tale = spread(nodes, ttl=60).fault("b", FaultKind.CLOCK, amount=180)
        if nodes == "ab":
            tale.fault("b", FaultKind.CUT, 5)
        assert tale.write("b", b"2", 60, if_absent=True).read(nodes, b"2").found() == found


class TestNewNodes:
    def test_a_new_node_may_answer_503_until_it_is_ready(self) -> None:
        tale = (
            spread().restart("b", FaultKind.WIPED).says("b", "catching-up", ready=False).unsure("b")
        )
        assert tale.wait(1).says("b").read("b", b"1").found() == set()

    def test_ready_new_node_must_not_report_existing_key_as_missing(self) -> None:
        tale = spread().restart("b", FaultKind.WIPED).says("b").read("b", None)
        assert tale.read("b", b"1").found() == {"denied"}

    def test_new_node_must_not_accept_if_absent_write_for_existing_key(self) -> None:
        tale = spread().restart("b", FaultKind.WIPED).write("b", b"2", if_absent=True)
        assert tale.read("ab", b"2").found() == {"denied"}

    def test_new_node_may_report_key_as_missing_in_stale_response(self) -> None:
        tale = spread().restart("b", FaultKind.WIPED).says("b", ready=False, stale="provisional")
        assert tale.read("b", None, "provisional").says("b").read("b", b"1").found() == set()

    @pytest.mark.parametrize(
        ("fault", "after", "found"),
        [
            (FaultKind.CUT, 5, {"denied"}),
            (FaultKind.CUT, 60, set()),
            (FaultKind.WRONG_KEY, 60, {"denied"}),
        ],
    )
    def test_new_node_may_bootstrap_only_after_peers_are_unreachable_for_minute(
        self, fault: FaultKind, after: float, found: set[str]
    ) -> None:
        tale = spread().fault("b", fault, 70).restart("b", FaultKind.WIPED).wait(after).says("b")
        assert tale.read("b", None).wait(70).read("b", b"1").found() == found

    def test_new_node_must_not_bootstrap_immediately_when_cluster_is_down(self) -> None:
        tale = (
            spread()
            .fault("a", FaultKind.KILLED)
            .wait(10)
            .restart("b", FaultKind.WIPED)
            .wait(5)
            .says("b")
        )
        assert tale.read("b", None).start("a").read("ab", b"1").found() == {"denied"}

    def test_the_only_node_with_all_data_must_stay_ready_when_an_empty_node_joins(self) -> None:
        tale = spread().restart("b", FaultKind.WIPED)
        tale.says("b", ready=False, stale="behind").says("a", ready=False, stale="behind")
        assert tale.wait(5).says("a").says("b").read("ab", b"1").found() == {"unready"}

    def test_key_lost_during_rolling_replacement_is_reported(self) -> None:
        tale = spread().restart("b", FaultKind.WIPED).says("b").restart("a", FaultKind.WIPED)
        assert "denied" in tale.wait(5).says("a").read("ab", None).found()


class TestWatchers:
    def test_watcher_must_be_notified_promptly_of_expiry(self) -> None:
        def expired() -> Tale:
            tale = Tale("a").watch("a").write("a", b"1", 10).hear("a", b"1")
            return tale.wait(10).read("a", None).wait(1)

        assert expired().hear("a", None).wait(1).read("a", None).found() == set()
        assert expired().wait(1).read("a", None).found() == {"unheard"}

    @pytest.mark.parametrize("heard", [(b"1", b"1", None), (b"1", None, None)])
    def test_duplicate_watch_notification_is_reported(
        self, heard: tuple[bytes | None, ...]
    ) -> None:
        tale = Tale("a").watch("a").write("a", b"1", 1).wait(1).hear("a", *heard)
        assert tale.read("a", None).found() == {"twice"}

    def test_notifications_for_two_separate_deletes_are_not_duplicates(self) -> None:
        tale = Tale("a").watch("a").write("a", None).hear("a", None).write("a", None)
        assert tale.hear("a", None).read("a", None).found() == set()


class TestAgreement:
    def test_all_nodes_must_have_the_same_data_when_the_simulation_ends(self) -> None:
        assert Tale().write("a", b"1").write("b", b"2").read("a", b"1").read("b", b"2").found() == {
            "apart"
        }

    def test_all_nodes_must_be_ready_when_the_simulation_ends(self) -> None:
        assert spread().says("b", "catching-up", ready=False).found() == {"unready"}

    @pytest.mark.parametrize(("reasons", "found"), [((), {"healthy"}), (("differs: b",), set())])
    def test_node_whose_data_differs_for_minutes_must_report_unhealthy(
        self, reasons: tuple[str, ...], found: set[str]
    ) -> None:
        tale = Tale().write("a", b"1").read("a", b"1").read("b", None)
        for _ in range(20):
            tale.wait(10).says("a", *reasons).says("b", *reasons)
        assert tale.read("b", b"1").found() == found

    @pytest.mark.parametrize(("stale", "found"), [(None, {"unmarked"}), ("minority", set())])
    def test_node_cut_off_from_majority_must_mark_responses_stale(
        self, stale: str | None, found: set[str]
    ) -> None:
        tale = Tale("abc").fault("c", FaultKind.CUT, 100).write("a", b"1").read("ab", b"1")
        for _ in range(10):
            tale.read("c", None, stale).wait(10).says("c", "lost: a, b", stale=stale)
        assert tale.read("c", b"1").found() == found

    def test_node_must_not_be_ready_while_catching_up(self) -> None:
        assert spread().says("b", "catching-up").says("b").found() == {"hasty"}


def deleted_without_c(evicted: str = "") -> Tale:
    """Return a history in which node c missed a delete whose tombstone a and b have discarded."""
    tale = spread("abc").fault("c", FaultKind.CUT, 1_000).write("a", None).read("ab", None)
    return tale.wait(900).drop("ab", evicted=evicted).wait(100).read("ab", None)


class TestDroppedTombstones:
    def test_returning_node_may_serve_deleted_key_until_it_syncs(self) -> None:
        assert deleted_without_c().read("c", b"1").read("abc", None).found() == set()

    def test_returning_node_must_not_keep_deleted_key(self) -> None:
        assert deleted_without_c().read("c", b"1").found() == {"back", "apart"}

    def test_long_partition_must_not_lose_key_that_was_never_deleted(self) -> None:
        tale = Tale().fault("b", FaultKind.CUT, 10**6).write("b", b"1").wait(10**6)
        assert tale.read("ab", None).found() == {"lost"}

    @pytest.mark.parametrize(("evicted", "found"), [("", {"back"}), ("a", {"back"}), ("ab", set())])
    def test_deleted_key_may_reappear_only_if_all_nodes_evicted_the_tombstone_hash(
        self, evicted: str, found: set[str]
    ) -> None:
        tale = deleted_without_c(evicted).logs("a", NoticeKind.OLD_KEYS_SPREAD, "'k'")
        assert tale.read("abc", b"1").found() == found

    def test_node_that_forgot_a_delete_may_serve_the_deleted_key_temporarily(self) -> None:
        tale = deleted_without_c("a").logs("a", NoticeKind.OLD_KEYS_SPREAD, "'k'").read("a", b"1")
        assert tale.read("abc", None).found() == set()

    def test_key_resurrected_after_tombstone_cleanup_is_not_reported_as_partial_batch(self) -> None:
        tale = spread().fault("b", FaultKind.CUT, 1_000)
        for key, value in ("k", None), ("other", b"2"):
            tale.history.add(WriteInvoked(tale.now, "a", key, value, batch=1))
        tale.wait(1_000).drop("a", evicted="a").logs("a", NoticeKind.OLD_KEYS_SPREAD, "'k'")
        for node in "ab":
            tale.history.add(Read(tale.now, node, {"other": b"2", "k": b"1"}))
        assert tale.found() == set()

    @pytest.mark.parametrize("named", ["", "'other'"])
    def test_resurrected_key_must_be_mentioned_in_warning(self, named: str) -> None:
        tale = deleted_without_c("ab").logs("a", NoticeKind.OLD_KEYS_SPREAD, named)
        assert tale.read("abc", b"1").found() == {"silent"}

    @pytest.mark.parametrize(("after", "found"), [(0.5, set()), (2.0, {"silent"})])
    def test_node_killed_just_after_resurrecting_a_key_need_not_log_a_warning(
        self, after: float, found: set[str]
    ) -> None:
        tale = deleted_without_c("ab").read("abc", b"1").wait(after).restart("a").restart("b")
        assert tale.read("abc", b"1").found() == found

    @pytest.mark.parametrize(("caught_up", "found"), [(True, {"silent"}), (False, set())])
    def test_checker_requires_warning_about_resurrected_key_only_after_initial_sync(
        self, caught_up: bool, found: set[str]
    ) -> None:
        """The warning is required once the node has caught up."""
        tale = spread("abc").fault("c", FaultKind.KILLED).write("a", None).read("ab", None)
        tale.wait(900).drop("ab").wait(10).restart("b", FaultKind.WIPED)
        if caught_up:
            tale.says("b").read("b", None)
        tale.wait(1).fault("a", FaultKind.KILLED).wait(10).start("c").wait(1).says("b")
        assert tale.read("bc", b"1").found() == found

    @pytest.mark.parametrize(("nodes", "found"), [("ab", set()), ("a", {"lost"})])
    def test_earlier_write_may_win_if_most_clocks_were_fast_during_tombstone_cleanup(
        self, nodes: str, found: set[str]
    ) -> None:
        tale = Tale("abc")
        for node in nodes:
            tale.fault(node, FaultKind.CLOCK, 5, amount=180)
        tale.drop("a").wait(100).write("a", b"1").wait(5).write("b", b"2")
        assert tale.read("abc", b"1").found() == found


class TestRestarts:
    @pytest.mark.parametrize(
        ("after", "cut", "found"), [(1, False, {"lost"}), (1, True, set()), (10, False, set())]
    )
    def test_restarted_node_must_sync_before_ready_if_peer_responds_in_time(
        self, after: float, cut: bool, found: set[str]
    ) -> None:
        tale = spread().fault("b", FaultKind.KILLED).copy("a", b"2", "all", 1).wait(60)
        if cut:
            tale.fault("b", FaultKind.CUT, 5)
        tale.start("b").says("b", "starting", ready=False).read("b", b"1").wait(after)
        assert tale.says("b").read("b", b"1").read("ab", b"2").found() == found


def test_history_can_list_the_events_that_concern_one_key() -> None:
    lines = spread().read("a", b"1").restart("a").history.about("k")
    assert [line.split(maxsplit=1)[1] for line in lines[4:]] == [
        "a is asked for b'1', ttl None, copies 1",
        "a acknowledges, copies 1",
        "a reads b'1'",
        "b reads b'1'",
        "a FAULT killed until 110.000",
        "a starts",
    ]
