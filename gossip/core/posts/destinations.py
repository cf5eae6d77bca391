"""The numbers of our own frames for each destination, and when marks are due.

A few marks follow the last frame of a stream. A cut that outlasts them makes one side suspect the
other. So they begin again when a member returns that may have missed them, or when we refute a
suspicion.
"""

import msgspec

from gossip.core.context import Context
from gossip.core.members.member import Status
from gossip.core.members.member_list import MemberList

MARKS = 1.0, 4.0, 16.0
"""Seconds from the last frame to each mark."""
_AT_ONCE = 100
"""Marks in one tick; each may need a signature."""


class OutboundStream(msgspec.Struct):
    """Our stream to all members, or to one. Instants are monotonic seconds."""

    last: int = 0
    """The number of the last frame."""
    sent_at: float = 0.0
    marks_from: float = 0.0
    """When the present series of marks began."""


class OutboundStreams:
    """Our streams by destination: a node id, or an empty text for all members."""

    def __init__(self, context: Context, table: MemberList) -> None:
        self._context = context
        self._table = table
        self._streams: dict[str, OutboundStream] = {}
        """The one that was used last comes last."""
        self._forgotten = OutboundStream()
        """New streams continue from here, since a receiver may remember one that we forgot."""
        self._marked: dict[str, int] = {}
        """The streams whose series of marks is not over, and how many marks each has had."""
        self._silent: dict[str, float] = {}
        """Since when we have listed each member as suspected or lost."""
        self._refutations = 0

    def get(self, to: str) -> OutboundStream | None:
        """The stream to this destination, if we have used it."""
        return self._streams.get(to)

    def advance(self, to: str) -> OutboundStream:
        """Count a frame. Returns the stream as it was before."""
        now = self._context.now.monotonic
        before = self._streams.pop(to, self._forgotten)
        self._streams[to] = OutboundStream(before.last + 1, now, now)
        self._marked[to] = 0
        if len(self._streams) > self._context.config.limits.members:
            oldest = next(iter(self._streams))
            self._marked.pop(oldest, None)
            stream = self._streams.pop(oldest)
            self._forgotten = OutboundStream(max(stream.last, self._forgotten.last), stream.sent_at)
        return before

    def due(self) -> list[str]:
        """Return the destinations that get a mark now. Called once a second."""
        if not self._streams:
            return []
        self._look_for_returns()
        now, streams = self._context.now.monotonic, self._streams
        marked = self._marked.items()
        due = [to for to, marks in marked if now - streams[to].marks_from >= MARKS[marks]]
        for to in due[:_AT_ONCE]:
            if (marks := self._marked.pop(to) + 1) < len(MARKS):
                self._marked[to] = marks
        # A mark for a silent member would flood the cluster in vain.
        return [to for to in due[:_AT_ONCE] if to not in self._silent]

    def _look_for_returns(self) -> None:
        now, before = self._context.now.monotonic, self._silent
        silent = *self._table.with_status(Status.SUSPECTED), *self._table.with_status(Status.LOST)
        ids = (member.record.node_id for member in silent)
        self._silent = {node_id: before.get(node_id, now) for node_id in ids}
        for node_id, since in before.items():
            if node_id not in self._silent:
                for to in "", node_id:
                    if to in self._streams and self._streams[to].marks_from > since - MARKS[-1]:
                        self._mark_again(to)
        if self._refutations != self._context.stats.refutations:
            self._refutations = self._context.stats.refutations
            for to in self._streams:
                self._mark_again(to)

    def _mark_again(self, to: str) -> None:
        # Members that return one after another must not put the first mark off.
        if self._marked.get(to) != 0:
            self._streams[to].marks_from = self._context.now.monotonic
            self._marked[to] = 0
