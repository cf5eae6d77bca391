from gossip.core.machine.events import Event, FrameReceived, LinkId, Resumed
from gossip.sim.trace import Trace

FRAME = FrameReceived(LinkId(1), b"{}")


def digest(*steps: tuple[float, str, Event]) -> str:
    trace = Trace()
    for time, host, event in steps:
        trace.record(time, host, event)
    return trace.digest


def test_the_digest_depends_on_times_hosts_events_and_their_order() -> None:
    variants = [
        digest((1.0, "a", FRAME), (1.0, "b", Resumed())),
        digest((1.0, "b", Resumed()), (1.0, "a", FRAME)),
        digest((1.5, "a", FRAME), (1.0, "b", Resumed())),
        digest((1.0, "c", FRAME), (1.0, "b", Resumed())),
        digest((1.0, "a", FrameReceived(LinkId(2), b"{}")), (1.0, "b", Resumed())),
        digest((1.0, "a", FrameReceived(LinkId(1), b"[]")), (1.0, "b", Resumed())),
    ]
    assert len(set(variants)) == len(variants)


def test_a_trace_keeps_its_latest_events_as_text() -> None:
    trace = Trace(keep=1)
    trace.record(1.0, "a", FRAME)
    trace.record(2.0, "b", Resumed())
    assert trace.events == 2
    assert [line.split()[1:] for line in trace.latest] == [["b", "Resumed()"]]
