from gossip.sim.scheduler import Scheduler


def test_actions_run_in_time_order_with_ties_in_scheduling_order() -> None:
    scheduler, ran = Scheduler(), list[str]()
    scheduler.at(2.0, ran.append, "later")
    scheduler.at(1.0, ran.append, "first")
    scheduler.at(1.0, ran.append, "second")
    scheduler.run_until(2.0)
    assert ran == ["first", "second", "later"]


def test_run_until_leaves_later_actions_pending() -> None:
    scheduler, ran = Scheduler(), list[str]()
    scheduler.after(1.001, ran.append, "later")
    scheduler.run_until(1.0)
    assert (ran, scheduler.now, len(scheduler)) == ([], 1.0, 1)


def test_an_overdue_action_runs_now() -> None:
    scheduler, times = Scheduler(), list[float]()
    scheduler.run_until(5.0)
    scheduler.at(1.0, lambda: times.append(scheduler.now))
    scheduler.run_until(5.0)
    assert times == [5.0]
