"""Inbound streams: puts each member's frames in order for the listeners, and reports gaps.

A *run* is one process of a member, named by `started` in its record. Its streams end with it. A
process that crashes cannot say what it sent last, so the end of a run is a gap, unless the member
closed a link of ours gracefully.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from math import inf

import msgspec

from gossip.core.context import Context
from gossip.core.effects import Deliver
from gossip.core.members.admission_rules import Admission
from gossip.core.members.member import Member
from gossip.core.members.member_table import MemberTable
from gossip.core.members.record import bound_id
from gossip.core.user_messages.items import CAPABILITY, DeliveredMessage, DeliveryGap
from gossip.core.wire.messages import Post

_OVERHEAD = 200
"""Bytes of memory that a message takes besides its texts."""

FRESH = 60.0
"""Seconds for which a signed frame is valid. We remember its stream for longer, so that a replay
delivers nothing twice."""
_BOUND_ID = re.compile("0x[0-9a-f]{64}")
"""The form of an id that comes from a key. A node may never have seen that key."""


def size_of(messages: tuple[DeliveredMessage, ...]) -> int:
    """Return the estimated memory of these messages, in bytes."""
    return sum(_OVERHEAD + len(each.topic) + len(each.reply) + len(each.value) for each in messages)


class ReorderBuffer:
    """Puts the frames of one stream in order. They are numbered from 1.

    Methods yield what listeners get, and must be exhausted.
    """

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
        """Add a frame. Without messages, it only shows that this number was used."""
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


class _Sender(msgspec.Struct, gc=False):
    """One member that can send messages."""

    listed: int
    """The sender's run according to its latest record. A run is one life of its process."""
    run: int
    """The latest run that we know of: a frame may arrive before the record. 0 for an earlier
    release."""
    previous: int = 0
    streams: dict[str, ReorderBuffer] = {}
    """By destination: empty for all, or our id."""
    left_gracefully: bool = False
    """The run ended gracefully, and sent us its last trailers or ended before we knew it."""
    last_received_at: float = -inf


class InboundStreams:
    """The streams of all other members."""

    def __init__(self, context: Context, table: MemberTable) -> None:
        self._context = context
        self._table = table
        self._senders: dict[str, _Sender] = {}
        self._waiting: dict[ReorderBuffer, None] = {}
        """The streams that lack a frame."""
        self._held = 0
        """Bytes of the early frames of all streams."""
        self._changed = table.follow()
        """The members that we have not looked at since they changed."""

    def deliver(self, items: Iterable[DeliveredMessage | DeliveryGap]) -> None:
        """Give these to the listeners."""
        if items := tuple(items):
            gaps = sum(type(item) is DeliveryGap for item in items)
            self._context.stats.gaps += gaps
            self._context.stats.posts_delivered += len(items) - gaps
            self._context.emit(Deliver(items))

    # Frames

    def may_send_as(self, member: Member, node_key: str) -> bool:
        """Whether this key may send as this member.

        The table gives the id of a suspected member to another key, and any member may suspect it.
        Under `require`, only the members file can take an id from the key that it comes from.
        """
        rules = self._context.rules
        if rules.mode is not Admission.REQUIRE:
            return True
        if rules.members is not None:
            return rules.lists(member.record.node_id, node_key)
        return not is_borrowed(member.record.node_id, node_key)

    def has(self, post: Post) -> bool:
        """Whether these messages of `post.origin` have come, or were given up."""
        sender = self._senders.get(post.origin)
        if sender is None or sender.run != post.run or not post.items:
            return False
        return post.to in sender.streams and sender.streams[post.to].has(post.n)

    def take(
        self,
        member: Member,
        post: Post,
        messages: tuple[DeliveredMessage, ...],
        *,
        before_us: int = 0,
    ) -> None:
        """Handle a frame. `before_us`: a number that was used before this node started."""
        sender, node_id = self._of(member), member.record.node_id
        if post.run > sender.run and post.run != sender.previous:
            self._begin(node_id, sender, post.run)
        if post.run != sender.run:
            self._context.refuse("post-stale")
            return
        sender.last_received_at = self._context.now.monotonic
        if (stream := sender.streams.get(post.to)) is None:
            stream = sender.streams[post.to] = ReorderBuffer(node_id)
        if before_us:
            stream.begin_after(before_us)
        self._advance(stream, lambda: stream.take(post.n, messages))
        while self._held > self._context.config.limits.posts_held:
            fullest = max(self._waiting, key=lambda each: each.held)
            self._advance(fullest, fullest.give_up)

    def _advance(
        self, stream: ReorderBuffer, step: Callable[[], Iterator[DeliveredMessage | DeliveryGap]]
    ) -> None:
        """Let a stream take a step, and deliver the result."""
        before = stream.held
        self.deliver(step())
        self._held += stream.held - before
        if stream.waiting:
            self._waiting[stream] = None
        else:
            self._waiting.pop(stream, None)

    # Runs

    def _of(self, member: Member) -> _Sender:
        """Return what we know of a member, brought up to date with its record."""
        record = member.record
        if (sender := self._senders.get(record.node_id)) is None:
            sender = self._senders[record.node_id] = _Sender(record.started, record.started)
            sender.left_gracefully = record.left is not None
        if sender.listed != record.started:
            sender.listed = record.started
            if sender.run != record.started:
                self._begin(record.node_id, sender, record.started)
        return sender

    def _begin(self, node_id: str, sender: _Sender, run: int) -> None:
        self._end(node_id, sender)
        sender.previous, sender.run, sender.streams = sender.run, run, {}
        sender.left_gracefully = False

    def _end(self, node_id: str, sender: _Sender) -> None:
        for stream in sender.streams.values():
            self._advance(stream, stream.give_up)
        if sender.run and not sender.left_gracefully:
            self.deliver([DeliveryGap(node_id)])

    def on_leave(self, member: Member) -> None:
        """Note that a member has left, and has closed its link to us after its last trailers."""
        sender = self._of(member)
        sender.left_gracefully = sender.run == member.record.started

    # Time

    def tick(self) -> None:
        """Give up overdue frames, and notice members that restarted or are gone."""
        for stream in list(self._waiting):
            self._advance(stream, stream.tick)
        # The sender's clock may have been ahead by as much as a frame may be old.
        before = self._context.now.monotonic - 2 * FRESH
        for node_id in list(self._changed):
            member, sender = self._table.get(node_id), self._senders.get(node_id)
            if member is None and sender is not None:
                if sender.last_received_at > before:
                    continue
                self._end(node_id, self._senders.pop(node_id))
            elif member is not None and (sender or CAPABILITY in member.record.capabilities):
                self._of(member)
            del self._changed[node_id]


def is_borrowed(node_id: str, node_key: str) -> bool:
    """Whether an id looks as if it came from a key, but does not come from this one."""
    return bool(_BOUND_ID.fullmatch(node_id)) and node_id != bound_id(bytes.fromhex(node_key))
