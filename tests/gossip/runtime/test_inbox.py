from collections import deque

from gossip.core.machine.events import (
    Event,
    FrameReceived,
    KeyWrite,
    LinkId,
    RequestId,
    Resumed,
    TimerFired,
    WriteRequested,
)
from gossip.runtime.inbox import AHEAD_OF_TIMERS, Inbox
from tests.gossip.runtime.queue_readers import drain


class Frames:
    """A source of numbered frames."""

    def __init__(self, link: int, count: int) -> None:
        self.enlisted = False
        self.events: deque[Event] = deque(
            FrameReceived(LinkId(link), f"{number}") for number in range(count)
        )

    @property
    def waiting(self) -> bool:
        return bool(self.events)

    @property
    def events_waiting(self) -> int:
        return len(self.events)

    def take(self) -> Event:
        return self.events.popleft()


def write(number: int) -> WriteRequested:
    return WriteRequested(RequestId(number), (KeyWrite("k", b"1"),))


def links(events: list[Event]) -> list[int]:
    return [event.link for event in events if isinstance(event, FrameReceived)]


def test_connections_are_served_round_robin() -> None:
    inbox = Inbox()
    for source in (Frames(1, 4), Frames(2, 1), Frames(3, 2)):
        inbox.enlist(source)
    assert links(drain(inbox)) == [1, 2, 3, 1, 3, 1, 1]


def test_urgent_events_precede_frames() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 2))
    assert links([inbox.next() or Resumed()]) == [1]
    inbox.enqueue(Resumed())
    assert inbox.next() == Resumed()


TIMER = TimerFired("round", 1)


def test_timer_queued_behind_four_frames_is_fifth_event_even_if_more_frames_arrive() -> None:
    inbox, later = Inbox(), Frames(3, 5)
    inbox.enlist(Frames(1, 3))
    inbox.enlist(Frames(2, 1))
    inbox.enqueue(TIMER)
    inbox.enlist(later)
    assert drain(inbox).index(TIMER) == 4


def test_frame_flood_delays_timer_by_limited_number_of_frames() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 10 * AHEAD_OF_TIMERS))
    inbox.enqueue(TIMER)
    assert drain(inbox).index(TIMER) == AHEAD_OF_TIMERS


def test_timer_does_not_wait_for_paused_connections() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 3))
    inbox.enqueue(TIMER)
    inbox.pause_links()
    assert (inbox.waiting, len(inbox), drain(inbox)) == (True, 1, [TIMER])


def test_local_writes_alternate_with_received_frames() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 3))
    for number in range(3):
        inbox.write(write(number))
    kinds = [type(event).__name__[0] for event in drain(inbox)]
    assert kinds == ["W", "F", "W", "F", "W", "F"]


def test_adding_same_connection_twice_does_not_duplicate_its_events() -> None:
    inbox = Inbox()
    source = Frames(1, 2)
    inbox.enlist(source)
    inbox.enlist(source)
    assert len(drain(inbox)) == 2
    assert not source.enlisted
    assert not inbox.waiting


def test_writes_and_urgent_events_are_delivered_while_connections_are_paused() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 1))
    inbox.pause_links()
    inbox.write(write(1))
    inbox.enqueue(Resumed())
    assert drain(inbox) == [Resumed(), write(1)]
    assert not inbox.waiting
    inbox.resume_links()
    assert links(drain(inbox)) == [1]


def test_suspending_one_connection_does_not_stop_events_of_others() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 3))
    inbox.enlist(Frames(2, 2))
    inbox.next()
    inbox.hold()
    assert links(drain(inbox)) == [2, 2]
    inbox.release()
    assert links(drain(inbox)) == [1, 1]


def test_frame_arriving_on_suspended_connection_is_delivered_after_release() -> None:
    inbox = Inbox()
    source = Frames(1, 1)
    inbox.enlist(source)
    inbox.next()
    inbox.hold()
    source.events.append(FrameReceived(LinkId(1), "later"))
    inbox.enlist(source)
    assert inbox.next() is None
    inbox.release()
    assert links(drain(inbox)) == [1]


def test_hold_after_a_local_event_suspends_no_connection() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 2))
    inbox.next()
    inbox.enqueue(Resumed())
    inbox.next()
    inbox.hold()
    assert links(drain(inbox)) == [1]
