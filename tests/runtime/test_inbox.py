from collections import deque

from gossip.core.events import (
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


def drain(inbox: Inbox) -> list[Event]:
    events = []
    while (event := inbox.next()) is not None:
        events.append(event)
    return events


def test_links_take_turns() -> None:
    inbox = Inbox()
    for source in (Frames(1, 4), Frames(2, 1), Frames(3, 2)):
        inbox.enlist(source)
    assert links(drain(inbox)) == [1, 2, 3, 1, 3, 1, 1]


def test_urgent_events_go_first() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 2))
    assert links([inbox.next() or Resumed()]) == [1]
    inbox.enqueue(Resumed())
    assert inbox.next() == Resumed()


TIMER = TimerFired("round", 1)


def test_a_timer_waits_for_the_frames_before_it_and_for_no_later_ones() -> None:
    inbox, later = Inbox(), Frames(3, 5)
    inbox.enlist(Frames(1, 3))
    inbox.enlist(Frames(2, 1))
    inbox.enqueue(TIMER)
    inbox.enlist(later)
    assert drain(inbox).index(TIMER) == 4


def test_a_flood_puts_a_timer_off_by_a_bounded_number_of_frames() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 10 * AHEAD_OF_TIMERS))
    inbox.enqueue(TIMER)
    assert drain(inbox).index(TIMER) == AHEAD_OF_TIMERS


def test_a_timer_does_not_wait_for_links_that_are_paused() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 3))
    inbox.enqueue(TIMER)
    inbox.pause_links()
    assert (inbox.waiting, len(inbox), drain(inbox)) == (True, 1, [TIMER])


def test_writes_and_links_alternate() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 3))
    for number in range(3):
        inbox.write(write(number))
    kinds = [type(event).__name__[0] for event in drain(inbox)]
    assert kinds == ["W", "F", "W", "F", "W", "F"]


def test_a_source_is_enlisted_once() -> None:
    inbox = Inbox()
    source = Frames(1, 2)
    inbox.enlist(source)
    inbox.enlist(source)
    assert len(drain(inbox)) == 2
    assert not source.enlisted
    assert not inbox.waiting


def test_writes_and_urgent_events_pass_while_links_are_paused() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 1))
    inbox.pause_links()
    inbox.write(write(1))
    inbox.enqueue(Resumed())
    assert drain(inbox) == [Resumed(), write(1)]
    assert not inbox.waiting
    inbox.resume_links()
    assert links(drain(inbox)) == [1]


def test_a_held_link_waits_while_other_links_continue() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 3))
    inbox.enlist(Frames(2, 2))
    inbox.next()
    inbox.hold()
    assert links(drain(inbox)) == [2, 2]
    inbox.release()
    assert links(drain(inbox)) == [1, 1]


def test_a_held_link_delivers_a_frame_that_arrived_meanwhile() -> None:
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


def test_hold_after_an_urgent_event_holds_no_link() -> None:
    inbox = Inbox()
    inbox.enlist(Frames(1, 2))
    inbox.next()
    inbox.enqueue(Resumed())
    inbox.next()
    inbox.hold()
    assert links(drain(inbox)) == [1]
