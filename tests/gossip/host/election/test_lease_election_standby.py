from gossip.host.election.lease_election import StandbyMonitor


class Standby:
    """A fake lease and a fake clock for `StandbyMonitor`."""

    term = 3.0
    has_standby = False
    now = 1_000

    def wall(self) -> int:
        return self.now


def test_prolonged_absence_of_standby_causes_health_warning() -> None:
    lease = Standby()
    monitor = StandbyMonitor(lease, wall=lease.wall)
    assert (monitor.since, monitor.reasons) == (None, ())
    lease.now, lease.has_standby = 2_000, True
    assert (monitor.since, monitor.reasons) == (2_000, ())
    # Redis has restarted, and the standby has not yet written to it again.
    lease.now, lease.has_standby = 3_000, False
    assert (monitor.since, monitor.reasons) == (2_000, ())
    lease.now = 9_000
    assert monitor.since is None
    assert monitor.reasons == (
        "standby: none since 1970-01-01T00:00:02Z, so nothing would take over",
    )
    lease.now, lease.has_standby = 10_000, True
    assert (monitor.since, monitor.reasons) == (10_000, ())


def test_standby_that_took_over_warns_until_node_has_another_standby() -> None:
    lease = Standby()
    monitor = StandbyMonitor(lease, was_standby=True, wall=lease.wall)
    assert len(monitor.reasons) == 1
    lease.has_standby = True
    assert monitor.reasons == ()
