import random
from collections.abc import Iterator

import pytest

from gossip.core.machine import effects, events
from gossip.core.machine.config import Config
from gossip.core.machine.events import LinkId
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import NEW, SyncStatus
from gossip.core.stats import MemberView, Overview
from gossip.sim.conditions import Conditions
from gossip.sim.history import WatchNotified
from gossip.sim.host import EPOCH, Host
from gossip.sim.invariants import InvariantBroken
from gossip.sim.process import SETTLE_TIMEOUT
from gossip.sim.world import World


class Script:
    """A node that answers each type of event with scripted effects, and records its events."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.given: list[events.Event] = []
        self.instants: list[events.Instant] = []
        self.answers: dict[type[events.Event], list[effects.Effect]] = {
            events.HandOverRequested: [effects.HandedOver()]
        }
        self.catching_up = False
        self.ready = True
        self.stale = None
        self.held: dict[str, Entry] = {}

    def handle(self, event: events.Event, now: events.Instant) -> list[effects.Effect]:
        self.given.append(event)
        self.instants.append(now)
        if isinstance(event, events.Restored):
            self.held = {entry.key: entry for entry in event.entries}
        return self.answers.get(type(event), [])

    def get(self, key: str) -> Entry | None:
        return self.held.get(key)

    def why_key_may_exist(self, key: str | None = None) -> str | None:
        return None

    def entries(self) -> Iterator[Entry]:
        return iter(self.held.values())

    def members(self) -> list[MemberView]:
        return []

    @property
    def listed(self) -> int:
        return 0

    def status_of(self, node_id: str) -> str | None:
        return None

    def overview(self, now: events.Instant) -> Overview:
        raise NotImplementedError


class Stage:
    """Two hosts that run scripted nodes. Each start creates a new `Script`."""

    def __init__(self) -> None:
        self.world = World(1, Conditions())
        self.scripts: list[Script] = []
        self.a, self.b = self.host("a"), self.host("b")

    def host(self, name: str) -> Host:
        config = Config(
            node_id=name,
            public_key="",
            gossip_endpoint=f"ws://{name}/ws",
            api_endpoint=f"http://{name}",
        )
        return Host(name, config, self.world, self.make)

    def make(self, config: Config, rng: random.Random) -> Script:
        self.scripts.append(Script(rng))
        return self.scripts[-1]

    def start(self, host: Host) -> Script:
        host.start()
        return self.scripts[-1]

    def connect(self) -> tuple[Script, Script]:
        b, a = self.start(self.b), self.start(self.a)
        self.make_it(a, events.Resumed(), effects.Dial("ws://b/ws", loopback_allowed=False))
        self.run()
        return a, b

    def make_it(self, script: Script, on: events.Event, *wanted: effects.Effect) -> None:
        """Feed an event to a running node, which answers it with these effects."""
        script.answers[type(on)] = list(wanted)
        host = self.a if self.a.process and self.a.node is script else self.b
        assert host.process is not None
        host.process.feed(on)
        del script.answers[type(on)]

    def run(self, seconds: float = 1.0) -> None:
        self.world.scheduler.run_until(self.world.scheduler.now + seconds)


def timer(generation: int, at: float) -> effects.SetTimer:
    return effects.SetTimer("round", generation, at)


def given(script: Script, kind: type[events.Event]) -> list[events.Event]:
    return [event for event in script.given if type(event) is kind]


def test_a_node_starts_with_the_contents_of_its_disk() -> None:
    stage = Stage()
    stage.a.disk.upsert(Entry("key", 1, b"1"))
    stage.a.disk.peers["b"] = PeerRecord(node_id="b")
    script = stage.start(stage.a)
    assert script.given == [
        events.Restored((Entry("key", 1, b"1"),)),
        events.Started(EPOCH, (PeerRecord(node_id="b"),), NEW),
    ]


def test_each_start_has_higher_incarnation_and_different_random_seed() -> None:
    stage = Stage()
    scripts = []
    for _ in range(2):
        scripts.append(stage.start(stage.a))
        stage.a.kill(dark=False)
    first, second = (given(script, events.Started)[0] for script in scripts)
    assert isinstance(first, events.Started)
    assert isinstance(second, events.Started)
    assert second.incarnation > first.incarnation
    assert scripts[0].rng.random() != scripts[1].rng.random()


def test_a_node_that_restarts_without_its_stored_entries_breaks_an_invariant() -> None:
    stage = Stage()
    stage.a.disk.upsert(Entry("key", 1, b"1"))

    class Forgetful(Script):
        def get(self, key: str) -> Entry | None:
            return None

    stage.a = Host("a", stage.a.config, stage.world, lambda _, rng: Forgetful(rng))
    stage.a.disk.upsert(Entry("key", 1, b"1"))
    with pytest.raises(InvariantBroken, match="restarted without"):
        stage.a.start()


def test_a_host_has_its_own_wall_clock() -> None:
    stage = Stage()
    stage.a.skew = 250
    stage.run(2.0)
    assert stage.a.clock() == (2.0, EPOCH + 2250)


def test_a_timer_fires_when_due_unless_a_later_one_replaced_it() -> None:
    stage = Stage()
    script = stage.start(stage.a)
    stage.make_it(script, events.Resumed(), timer(1, at=1.0), timer(2, at=2.0))
    stage.run(3.0)
    assert given(script, events.TimerFired) == [events.TimerFired("round", 2)]
    assert script.instants[-1].monotonic == 2.0


def test_two_pending_resume_requests_produce_one_resumed_event() -> None:
    stage = Stage()
    script = stage.start(stage.a)
    stage.make_it(
        script, events.StopRequested(), effects.ScheduleResume(), effects.ScheduleResume()
    )
    assert given(script, events.Resumed) == []
    stage.run()
    assert len(given(script, events.Resumed)) == 1


def test_node_receives_next_frame_only_after_its_deferred_work_has_run() -> None:
    stage = Stage()
    a, b = stage.connect()
    b.answers[events.FrameReceived] = [effects.ScheduleResume()]
    sends = [effects.Send((LinkId(1),), frame) for frame in (b"1", b"2", b"3")]
    stage.make_it(a, events.Resumed(), *sends)
    stage.run()
    expected: list[events.Event] = []
    for frame in (b"1", b"2", b"3"):
        expected += [events.FrameReceived(LinkId(1), frame), events.Resumed()]
    assert b.given[-6:] == expected


def test_close_event_is_delivered_after_held_back_frames() -> None:
    stage = Stage()
    a, b = stage.connect()
    b.answers[events.FrameReceived] = [effects.ScheduleResume()]
    sends = [effects.Send((LinkId(1),), b"%d" % number) for number in range(100)]
    stage.make_it(a, events.Resumed(), *sends, effects.CloseLink(LinkId(1), 4430, "crowded"))
    stage.run()
    assert len(given(b, events.FrameReceived)) == 100
    assert b.given[-1] == events.LinkClosed(LinkId(1), 4430)


def test_frames_and_close_codes_are_delivered_to_peer() -> None:
    stage = Stage()
    a, b = stage.connect()
    send = effects.Send((LinkId(1),), b"hello")
    stage.make_it(a, events.Resumed(), send, effects.CloseLink(LinkId(1), 4409, "duplicate"))
    stage.run()
    assert b.given[-2:] == [
        events.FrameReceived(LinkId(1), b"hello"),
        events.LinkClosed(LinkId(1), 4409),
    ]
    assert a.given[-1] == events.LinkClosed(LinkId(1), 4409)


def test_connections_get_increasing_link_ids() -> None:
    stage = Stage()
    a, _ = stage.connect()
    stage.make_it(a, events.Resumed(), effects.Dial("ws://b/ws", loopback_allowed=False))
    stage.run()
    dialed = "ws://b/ws"
    assert given(a, events.LinkOpened) == [
        events.LinkOpened(LinkId(1), dialed),
        events.LinkOpened(LinkId(2), dialed),
    ]


def test_a_write_is_requested_committed_and_acknowledged() -> None:
    stage = Stage()
    script = stage.start(stage.a)
    entry = Entry("key", 1, b"1")
    request = events.RequestId(1)
    script.answers[events.WriteRequested] = [effects.Commit(request, (entry,))]
    script.answers[events.Committed] = [effects.Reply(request, (entry,))]
    assert stage.a.write("key", b"1") == request
    script.held["key"] = entry
    stage.run()
    assert script.given[-1] == events.Committed((request,))
    assert stage.world.ledger.acknowledged == {"key": entry}


def test_killed_node_receives_no_events_or_writes() -> None:
    stage = Stage()
    a, b = stage.connect()
    stage.make_it(a, events.Resumed(), timer(1, at=3.0), effects.ScheduleResume())
    stage.make_it(b, events.Resumed(), effects.Send((LinkId(1),), b"too late"))
    stage.a.kill(dark=False)
    last = len(a.given)
    stage.run(5.0)
    assert len(a.given) == last
    assert stage.a.write("key", b"1") is None


def test_a_stopping_process_ends_when_its_links_are_closed() -> None:
    stage = Stage()
    a, b = stage.connect()
    a.answers[events.StopRequested] = [effects.CloseLink(LinkId(1), 1000, "goodbye")]
    stage.a.stop()
    assert not stage.a.up
    stage.run()
    assert stage.a.process is not None
    assert not stage.a.process.alive
    assert b.given[-1] == events.LinkClosed(LinkId(1), 1000)


def test_a_stopping_process_with_an_open_link_ends_after_five_seconds() -> None:
    stage = Stage()
    _, b = stage.connect()
    stage.a.stop()
    stage.run(4.9)
    assert given(b, events.LinkClosed) == []
    stage.run(0.2)
    assert given(b, events.LinkClosed) == [events.LinkClosed(LinkId(1), None)]


def test_stop_is_requested_only_after_handover_finishes() -> None:
    stage = Stage()
    a, _ = stage.connect()
    a.answers[events.HandOverRequested] = []
    stage.a.stop()
    stage.run()
    assert a.given[-1] == events.HandOverRequested()
    stage.make_it(a, events.Resumed(), effects.HandedOver())
    stage.run()
    assert a.given[-1] == events.StopRequested()


@pytest.mark.parametrize(("answered", "delay"), [(True, 0.1), (False, SETTLE_TIMEOUT)])
def test_stop_waits_briefly_for_pending_write_before_handover(answered: bool, delay: float) -> None:
    stage = Stage()
    script = stage.start(stage.a)
    request = stage.a.write("key", b"1")
    stage.a.stop()
    stage.run(0.1)
    if answered:
        stage.make_it(script, events.Resumed(), effects.Reply(request, refused="journal"))
    stage.run()
    assert len(given(script, events.HandOverRequested)) == 1
    assert script.instants[script.given.index(events.HandOverRequested())].monotonic == delay


def test_restarted_node_receives_stored_sync_status_and_damaged_keys() -> None:
    stage, sync_status = Stage(), SyncStatus(floor=7)
    script = stage.start(stage.a)
    stored = effects.StoreEntry(Entry("key", 1, b"1")), effects.StoreSyncStatus(sync_status)
    stage.make_it(script, events.Resumed(), *stored)
    stage.run()
    assert script.given[-1] == events.SyncStatusStored(sync_status)
    stage.a.kill(dark=False)
    stage.a.damage("key")
    assert stage.start(stage.a).given == [
        events.Restored(()),
        events.Started(EPOCH + 1_000, (), sync_status, ("key",)),
    ]


def test_watcher_notification_is_recorded_once_per_change() -> None:
    stage = Stage()
    script = stage.start(stage.a)
    assert stage.a.process is not None
    stage.a.process.watched = True
    entry = Entry("key", 1, b"1")
    stage.make_it(
        script,
        events.Resumed(),
        effects.StoreEntry(entry),
        effects.NotifyWatchers(entry.ended()),
        effects.StoreEntry(entry.ended(), notified=True),
    )
    heard = [
        record.value for record in stage.world.history.records if isinstance(record, WatchNotified)
    ]
    assert heard == [b"1", None]


def test_graceful_stop_flushes_buffered_entries_and_members() -> None:
    stage = Stage()
    script = stage.start(stage.a)
    script.answers[events.StopRequested] = [
        effects.StoreEntry(Entry("key", 1, b"1")),
        effects.StorePeer(PeerRecord(node_id="b")),
    ]
    stage.a.stop()
    stage.run()
    assert (list(stage.a.disk.entries), list(stage.a.disk.peers)) == (["key"], ["b"])


def test_simulated_http_fetch_completes_later_without_body() -> None:
    stage = Stage()
    script = stage.start(stage.a)
    url = "http://b/gossip/state"
    stage.make_it(script, events.Resumed(), effects.Fetch(url, loopback_allowed=False, most=1))
    assert given(script, events.Fetched) == []
    stage.run()
    assert given(script, events.Fetched) == [events.Fetched(url, None)]


def test_killed_node_receives_no_http_fetch_result() -> None:
    stage = Stage()
    script = stage.start(stage.a)
    fetch = effects.Fetch("http://b/gossip/state", loopback_allowed=False, most=1)
    stage.make_it(script, events.Resumed(), fetch)
    stage.a.kill(dark=False)
    stage.run()
    assert given(script, events.Fetched) == []
