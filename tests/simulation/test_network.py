import random
from collections.abc import Iterable
from dataclasses import dataclass, field

import pytest

from gossip.sim.conditions import Conditions
from gossip.sim.network import End, Network
from gossip.sim.scheduler import Scheduler

TEN = [b"%d" % number for number in range(10)]


@dataclass
class Program:
    """A fake `SocketOwner` that records the calls that it receives."""

    name: str
    alive: bool = True
    held: list[End] = field(default_factory=list)
    frames: list[bytes] = field(default_factory=list)
    codes: list[int | None] = field(default_factory=list)
    failures: list[bool] = field(default_factory=list)
    calls: list[str] = field(default_factory=list)

    def opened(self, end: End, dialed: str | None) -> None:
        self.held.append(end)
        self.calls.append("opened")

    def dial_failed(self, url: str, refused: bool) -> None:
        self.failures.append(refused)

    def received(self, end: End, frame: bytes) -> None:
        self.frames.append(frame)
        self.calls.append("received")

    def closed(self, end: End, code: int | None) -> None:
        self.held.remove(end)
        self.codes.append(code)

    def ends(self) -> Iterable[End]:
        return self.held


class Wires:
    """Two programs, `a` and `b`, on two hosts that know each other's URLs."""

    def __init__(self, conditions: Conditions | None = None) -> None:
        self.scheduler = Scheduler()
        self.network = Network(self.scheduler, random.Random(1), conditions or Conditions())
        self.a, self.b = Program("a"), Program("b")
        for program in (self.a, self.b):
            self.network.register(f"ws://{program.name}/ws", program.name)
            self.network.listen(program)

    def run(self, seconds: float = 1.0) -> None:
        self.scheduler.run_until(self.scheduler.now + seconds)

    def connect(self) -> tuple[End, End]:
        self.network.dial(self.a, "ws://b/ws")
        self.run()
        return self.a.held[-1], self.b.held[-1]

    def send(self, end: End, frames: list[bytes]) -> None:
        for frame in frames:
            self.network.send(end, frame)


def test_successful_connect_opens_both_ends() -> None:
    wires = Wires()
    near, far = wires.connect()
    assert (near.peer, far.peer) == (far, near)
    assert (near.dialed, far.dialed) == (True, False)


def test_host_without_listener_refuses_connections() -> None:
    wires = Wires()
    wires.network.vanish(wires.b, dark=False)
    wires.network.dial(wires.a, "ws://b/ws")
    wires.run()
    assert wires.a.failures == [True]


def test_connecting_to_unknown_host_fails_without_being_refused() -> None:
    wires = Wires()
    wires.network.dial(wires.a, "ws://nobody/ws")
    wires.run()
    assert wires.a.failures == [False]


def test_connecting_to_powered_off_or_partitioned_host_times_out() -> None:
    dark, cut = Wires(), Wires()
    dark.network.vanish(dark.b, dark=True)
    cut.network.partition(["a"], ["b"], reset=False)
    for wires in (dark, cut):
        wires.network.dial(wires.a, "ws://b/ws")
        wires.run(4.99)
        assert wires.a.failures == []
        wires.run(0.02)
        assert wires.a.failures == [False]


@pytest.mark.parametrize("sender", ["near", "far"])
def test_frames_keep_their_order_despite_jitter(sender: str) -> None:
    wires = Wires(Conditions(jitter=0.5))
    near, far = wires.connect()
    wires.send(near if sender == "near" else far, TEN)
    wires.run(2)
    assert (wires.b if sender == "near" else wires.a).frames == TEN


def test_frames_travel_for_at_least_the_latency() -> None:
    wires = Wires(Conditions(latency=0.1, jitter=0.0))
    near, _ = wires.connect()
    wires.send(near, TEN)
    wires.run(0.099)
    assert wires.b.frames == []
    wires.run(0.002)
    assert wires.b.frames == TEN


def test_retransmissions_delay_connection_attempts_and_make_some_time_out() -> None:
    conditions = Conditions(latency=0.05, jitter=0.0, loss=0.2, resend=0.2)
    wires, dials = Wires(conditions), 1_000
    for _ in range(dials):
        wires.network.dial(wires.a, "ws://b/ws")
    opened = []
    for _ in range(52):
        wires.run(0.1)
        opened.append(len(wires.a.held))
    # Connecting takes two TCP packets, which are retransmitted after 1 s, and two HTTP packets. In
    # 41% of attempts, none of the four is lost.
    assert 0.35 < opened[1] / dials < 0.47
    # In 64% of attempts neither TCP packet is lost. The HTTP packets are retransmitted sooner, so
    # these attempts usually succeed within a second.
    assert 0.58 < opened[9] / dials < 0.68
    assert 0.01 < len(wires.a.failures) / dials < 0.04
    assert len(wires.a.failures) + opened[-1] == dials
    assert not any(wires.a.failures)


def test_every_frame_is_lost_at_full_loss() -> None:
    wires = Wires(Conditions(loss=1.0))
    near, _ = wires.connect()
    wires.send(near, TEN)
    wires.run()
    assert wires.b.frames == []
    assert wires.network.traffic.lost == 10


def test_arrived_callback_runs_only_for_frames_that_reach_open_connection() -> None:
    wires = Wires()
    near, far = wires.connect()
    arrivals: list[tuple[End, bytes]] = []
    wires.network.arrived = lambda end, frame: arrivals.append((end, frame))
    wires.send(near, [b"1"])
    wires.run()
    assert arrivals == [(far, b"1")]
    wires.send(near, [b"2"])
    wires.network.vanish(wires.b, dark=False)
    wires.run()
    assert arrivals == [(far, b"1")]


def test_every_frame_arrives_twice_at_full_duplication() -> None:
    wires = Wires(Conditions(duplication=1.0))
    near, _ = wires.connect()
    wires.send(near, TEN)
    wires.run()
    assert wires.b.frames == [frame for frame in TEN for _ in range(2)]


def test_reordering_shuffles_frames_without_losing_any() -> None:
    wires = Wires(Conditions(reordering=0.5))
    near, _ = wires.connect()
    wires.send(near, TEN)
    wires.run()
    assert wires.b.frames != TEN
    assert sorted(wires.b.frames) == TEN


def test_no_frame_is_delivered_before_initiator_sees_connection_open() -> None:
    wires = Wires(Conditions(latency=0.1, jitter=0.0, reordering=1.0, reordering_delay=0.0))
    wires.network.dial(wires.a, "ws://b/ws")
    while not wires.b.held:
        wires.run(0.01)
    wires.send(wires.b.held[0], TEN)
    wires.run()
    assert wires.a.calls == ["opened", *["received"] * 10]


def test_a_close_arrives_after_earlier_frames_and_closes_both_ends() -> None:
    wires = Wires(Conditions(jitter=0.5))
    near, _ = wires.connect()
    wires.send(near, TEN)
    wires.network.close(near, 4409)
    wires.send(near, [b"too late"])
    wires.run(3)
    assert wires.b.frames == TEN
    assert wires.a.codes == wires.b.codes == [4409]


def test_unanswered_close_handshake_times_out_after_two_seconds() -> None:
    wires = Wires()
    near, far = wires.connect()
    wires.network.partition(["a"], ["b"], reset=False)
    wires.network.close(near, 1000)
    wires.run(1.99)
    assert wires.a.codes == []
    wires.run(0.02)
    assert wires.a.codes == [1000]
    assert far.open


def test_a_killed_process_resets_its_connections() -> None:
    wires = Wires()
    near, _ = wires.connect()
    wires.network.vanish(wires.b, dark=False)
    wires.run()
    assert wires.a.codes == [None]
    wires.send(near, TEN)
    wires.run()
    assert (wires.b.codes, wires.b.frames) == ([], [])


def test_powered_off_host_leaves_half_open_connections() -> None:
    wires = Wires()
    near, _ = wires.connect()
    wires.network.vanish(wires.b, dark=True)
    wires.send(near, TEN)
    wires.run(60)
    assert near.open


def test_a_restarted_host_answers_old_connections_with_a_reset() -> None:
    wires = Wires()
    near, _ = wires.connect()
    wires.network.vanish(wires.b, dark=True)
    wires.network.listen(Program("b"))
    wires.send(near, [b"hello?"])
    wires.run()
    assert wires.a.codes == [None]


def test_connection_is_reset_if_initiator_dies_while_connecting() -> None:
    wires = Wires()
    wires.network.dial(wires.a, "ws://b/ws")
    wires.network.vanish(wires.a, dark=False)
    wires.run()
    assert wires.a.calls == []
    assert wires.b.codes == [None]


def test_a_partition_drops_frames_until_it_heals() -> None:
    wires = Wires()
    near, far = wires.connect()
    wires.network.partition(["a"], ["b"], reset=False)
    wires.send(near, [b"lost"])
    wires.send(far, [b"lost"])
    wires.run()
    wires.network.heal()
    wires.send(near, [b"found"])
    wires.run()
    assert wires.a.frames == []
    assert wires.b.frames == [b"found"]


def test_a_partition_with_reset_closes_the_connections_that_cross_it() -> None:
    wires = Wires()
    wires.connect()
    wires.network.partition(["a"], ["b"], reset=True)
    wires.run()
    assert wires.a.codes == wires.b.codes == [None]


def test_bandwidth_limit_queues_frames_separately_in_each_direction() -> None:
    wires = Wires(Conditions(bandwidth=1_000))
    near, far = wires.connect()
    wires.send(near, [bytes(2_000), bytes(1_000)])
    wires.send(far, [b"back"])
    wires.run(1.9)
    assert (wires.a.frames, wires.b.frames) == ([b"back"], [])
    wires.run(1.0)
    assert len(wires.b.frames) == 1
    wires.run(0.2)
    assert len(wires.b.frames) == 2
