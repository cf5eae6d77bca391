"""Puts the frames of one sender for one destination in order, and finds the gaps."""

from collections.abc import Iterator

from gossip.core.posts.items import DeliveredMessage, DeliveryGap

_OVERHEAD = 200
"""Bytes of memory that a message takes besides its texts."""


def size_of(messages: tuple[DeliveredMessage, ...]) -> int:
    """Return the estimated memory of these messages, in bytes."""
    return sum(_OVERHEAD + len(each.topic) + len(each.reply) + len(each.value) for each in messages)


class ReorderBuffer:
    """The frames are numbered from 1. Methods yield what listeners get, and must be exhausted."""

    __slots__ = ("_early", "_gap", "_last", "_next", "_overdue", "_stuck_at", "held")

    def __init__(self, sender: str) -> None:
        self._gap = DeliveryGap(sender)
        self._next = 1
        self._last = 0
        """The greatest number that the sender is known to have used."""
        self._early: dict[int, tuple[DeliveredMessage, ...]] = {}
        self.held = 0
        """Bytes of the early frames."""
        self._stuck_at = 0
        """`_next` at the last tick, if a frame was missing then."""
        self._overdue = 0
        """`_last` at that tick."""

    @property
    def waiting(self) -> bool:
        """Whether a frame is missing."""
        return self._next <= self._last

    def has(self, number: int) -> bool:
        """Whether this frame has come, or was given up."""
        return number < self._next or number in self._early

    def begin_after(self, number: int) -> None:
        """Do not wait for the frames up to this one: they were sent before this node started."""
        if self._next == 1 and all(early > number for early in self._early):
            self._next = number + 1

    def take(
        self, number: int, messages: tuple[DeliveredMessage, ...]
    ) -> Iterator[DeliveredMessage]:
        """Take a frame. Without messages, it only shows that this number was used."""
        self._last = max(self._last, number)
        if messages and not self.has(number):
            self._early[number] = messages
            self.held += size_of(messages)
        return self._release()

    def tick(self) -> Iterator[DeliveredMessage | DeliveryGap]:
        """Give up the frames that were missing at the last tick, unless one has come since."""
        if self._next == self._stuck_at:
            yield from self.give_up(self._overdue)
        self._stuck_at, self._overdue = self._next if self.waiting else 0, self._last

    def give_up(self, last: int | None = None) -> Iterator[DeliveredMessage | DeliveryGap]:
        """Stop waiting for the frames up to this one, or for all."""
        last = self._last if last is None else last
        for number in [*sorted(each for each in self._early if each <= last), last + 1]:
            if self._next < number:
                self._next = number
                yield self._gap
                yield from self._release()

    def _release(self) -> Iterator[DeliveredMessage]:
        while (messages := self._early.pop(self._next, None)) is not None:
            self._next += 1
            self.held -= size_of(messages)
            yield from messages
