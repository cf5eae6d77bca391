"""Puts the incoming frames from each member in order, and reports gaps to the listeners.

A *run* is the lifetime of one process of a member, identified by `started` in the member's record.
Sequence numbers start again with each run. A process that crashes can't tell us its last sequence
number, so we normally report a gap when a member restarts or is removed from the member table. That
gap is omitted if the member left the cluster and closed its link to us cleanly.

A node that has just started doesn't wait for frames from before its start. The `idle` field shows
how long ago the previous frame was sent. If that is longer than the node has been running, the node
skips all earlier frames.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from math import inf

import msgspec

from gossip.core.machine.context import Context
from gossip.core.machine.effects import Deliver
from gossip.core.machine.message_items import DeliveredMessage, DeliveryGap
from gossip.core.members.record import bound_id
from gossip.core.roster.member import Member
from gossip.core.trust.admission_rules import Admission
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.messages import Post

_OVERHEAD = 200
"""The estimated memory use of a message in bytes, in addition to its topics and value."""

MAX_FRESH_AGE = 60.0
"""How many seconds a signed frame stays valid. We keep each sender's sequence numbers in memory for
longer than this, so that we can recognize and drop a replayed frame.
"""
_BOUND_ID = re.compile("0x[0-9a-f]{64}")
"""Matches node IDs that have the format of an ID derived from a public key. The format lets a node
recognize such an ID even if it has never seen the key."""


def size_of(messages: tuple[DeliveredMessage, ...]) -> int:
    """Return the estimated memory of these messages, in bytes."""
    return sum(_OVERHEAD + len(each.topic) + len(each.reply) + len(each.value) for each in messages)


class ReorderBuffer:
    """Buffers the frames of one stream, and releases them in order. Sequence numbers start at 1.

    The methods return iterators of the messages and gaps to deliver. Callers must exhaust them.
    """

    __slots__ = ("_early", "_gap", "_last", "_next", "_overdue", "_stuck_at", "held")

    def __init__(self, sender: str) -> None:
        self._gap = DeliveryGap(sender)
        self._next = 1
        self._last = 0
        """The highest sequence number that the sender is known to have used."""
        self._early: dict[int, tuple[DeliveredMessage, ...]] = {}
        self.held = 0
        """The bytes that are buffered while we wait for an earlier frame."""
        self._stuck_at = 0
        """The sequence number that we were waiting for when `tick` last ran, or 0 if none."""
        self._overdue = 0
        """The highest sequence number that we knew of when `tick` last ran.

        If the stream stays stuck, the next call stops waiting for the frames up to this number.
        """

    @property
    def waiting(self) -> bool:
        """Whether a frame is missing."""
        return self._next <= self._last

    def has(self, number: int) -> bool:
        """Whether this frame has already arrived, or we have stopped waiting for it."""
        return number < self._next or number in self._early

    def begin_after(self, number: int) -> None:
        """Skip the frames up to `number`, because they were sent before this node started.

        Do nothing if the stream has already advanced, or if one of those frames has arrived.
        """
        if self._next == 1 and all(early > number for early in self._early):
            self._next = number + 1

    def take(
        self, number: int, messages: tuple[DeliveredMessage, ...]
    ) -> Iterator[DeliveredMessage]:
        """Add a frame, and yield the messages that are now in order.

        An empty frame only tells us that the sender has used this sequence number.
        """
        self._last = max(self._last, number)
        if messages and not self.has(number):
            self._early[number] = messages
            self.held += size_of(messages)
        return self._release()

    def tick(self) -> Iterator[DeliveredMessage | DeliveryGap]:
        """Give up on missing frames if the stream has been stuck since the previous call.

        Yield a `DeliveryGap` in place of those frames, and then the messages that were waiting
        behind them. Called once a second.
        """
        if self._next == self._stuck_at:
            yield from self.give_up(self._overdue)
        self._stuck_at, self._overdue = self._next if self.waiting else 0, self._last

    def give_up(self, last: int | None = None) -> Iterator[DeliveredMessage | DeliveryGap]:
        """Stop waiting for missing frames, and yield gaps in their place.

        This applies to the frames up to `last`, or to all missing frames if `last` is None.
        """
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
    """The state of the incoming messages from one member."""

    listed: int
    """The sender's `PeerRecord.started` in the member table. A change means that it restarted."""
    run: int
    """Identifies the sender's latest known process. The value changes when the sender restarts.

    This can be newer than `listed`, because a frame may arrive before the member table is updated.
    It is 0 if a legacy node has taken over the sender's ID.
    """
    previous: int = 0
    streams: dict[str, ReorderBuffer] = {}
    """The sender's streams by destination, which is our node ID, or empty for broadcasts."""
    left_gracefully: bool = False
    """Whether the process shut down cleanly, so that its exit doesn't count as a gap. Either it
    sent us its final sequence numbers, or it had already left when we learned about it."""
    last_received_at: float = -inf


class InboundStreams:
    """Tracks the incoming message streams from all other members, and delivers their messages."""

    def __init__(self, context: Context, table: MemberTable) -> None:
        self._context = context
        self._table = table
        self._senders: dict[str, _Sender] = {}
        self._waiting: dict[ReorderBuffer, None] = {}
        """The streams that are waiting for a missing frame."""
        self._held = 0
        """The total bytes of out-of-order frames that all streams have buffered."""
        self._changed = table.follow()
        """The IDs of the members that have changed, and that `tick` hasn't processed yet."""

    def deliver(self, items: Iterable[DeliveredMessage | DeliveryGap]) -> None:
        """Pass these messages and gaps to the local listeners."""
        if items := tuple(items):
            gaps = sum(type(item) is DeliveryGap for item in items)
            self._context.stats.gaps += gaps
            self._context.stats.posts_delivered += len(items) - gaps
            self._context.emit(Deliver(items))

    # Frames

    def may_send_as(self, member: Member, node_key: str) -> bool:
        """Whether the holder of this public key may send messages under this member's ID.

        The key in the member table isn't proof, because any member can report another as suspected,
        and a different key can then take over the suspected member's ID.

        So with `GOSSIP_ADMISSION=require`, the members file must list this key for the ID. If there
        is no such file, an ID that was derived from a key may be used only with that key.
        """
        rules = self._context.rules
        if rules.mode is not Admission.REQUIRE:
            return True
        if rules.members is not None:
            return rules.lists(member.record.node_id, node_key)
        return not is_forged_id(member.record.node_id, node_key)

    def has(self, post: Post) -> bool:
        """Whether this frame's messages have already arrived, or we no longer wait for them."""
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
        """Add a frame to its stream, and deliver the messages that are now in order.

        If `before_us` isn't 0, the frames up to that sequence number were sent before this node
        started, so we don't wait for them.
        """
        sender, node_id = self._sender_state(member), member.record.node_id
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
        """Run an operation on a stream, deliver what it yields, and update the buffer totals."""
        before = stream.held
        self.deliver(step())
        self._held += stream.held - before
        if stream.waiting:
            self._waiting[stream] = None
        else:
            self._waiting.pop(stream, None)

    # Restarts and departures of senders

    def _sender_state(self, member: Member) -> _Sender:
        """Return the sender state for a member, and start new streams if the member restarted."""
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
        """Record that a member left cleanly, after sending us its final sequence numbers."""
        sender = self._sender_state(member)
        sender.left_gracefully = sender.run == member.record.started

    # Periodic work

    def tick(self) -> None:
        """Report gaps for overdue frames, and handle members that restarted or were removed."""
        for stream in list(self._waiting):
            self._advance(stream, stream.tick)
        # Keep a removed member's sequence numbers while its frames could still be replayed. That is
        # twice `MAX_FRESH_AGE`, because a frame's timestamp may also be up to `MAX_FRESH_AGE` in
        # the future.
        before = self._context.now.monotonic - 2 * MAX_FRESH_AGE
        for node_id in list(self._changed):
            member, sender = self._table.get(node_id), self._senders.get(node_id)
            if member is None and sender is not None:
                if sender.last_received_at > before:
                    continue
                self._end(node_id, self._senders.pop(node_id))
            elif member is not None and (sender or member.record.native):
                self._sender_state(member)
            del self._changed[node_id]


def is_forged_id(node_id: str, node_key: str) -> bool:
    """Whether a node ID has the format of a key-derived ID, but isn't derived from this key."""
    return bool(_BOUND_ID.fullmatch(node_id)) and node_id != bound_id(bytes.fromhex(node_key))
