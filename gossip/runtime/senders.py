"""The local clients that send messages.

Theory of operation. A message is accepted at once while no congested link holds it up and less than
`BATCH_BYTES` bytes wait for the node. The node takes all accepted messages in one event, so those of one
turn of the event loop share a frame. Other senders wait, and are refused after `SEND_TIMEOUT`. Those
with the same destinations keep the order of their calls; they wait for no others.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from gossip.core.errors import GossipError
from gossip.core.events import SendRequested
from gossip.core.posts import Outgoing

BATCH_BYTES: Final = 65_536
"""Bytes after which the node first has to take the accepted messages: milliseconds of work."""
SEND_TIMEOUT: Final = 3.0
"""Seconds that a sender waits. A guess: longer than a busy peer lags, and well below the time-outs
of clients."""
WAITING: Final = 16 * 1_048_576
"""Bytes of the senders that wait for the same destinations; beyond it one is refused at once."""
ALL_WAITING: Final = 2 * WAITING
"""Likewise for all senders: those that wait for one slow member leave room for the others."""
RECORD: Final = 200
"""Bytes that a message takes beside its topic and value, roughly."""
CALL: Final = 1_000
"""Bytes that a waiting sender takes beside its messages, roughly."""

_UNREACHABLE: Final = {
    "unknown": "is not listed",
    "gone": "has left or is lost",
    "unsupported": "runs software that takes no messages",
}
_UNPROVEN: Final = (
    "This node's id does not come from its key, so members refuse its messages:"
    " list all members in GOSSIP_MEMBERS_FILE"
)


class SendRefused(GossipError):
    """Nothing was sent.

    `reason` is `unreachable` (the addressee cannot get messages), `overloaded` (the peers take
    messages more slowly than they come), `unproven` (the members cannot check this node's id),
    `offline` (the server only shows a backup) or `stopping`.
    """

    def __init__(self, reason: str, detail: str = "") -> None:
        super().__init__(detail or reason)
        self.reason = reason


class RouteStatus(Protocol):
    """What `gossip.core.node.Node` tells senders."""

    def unreachable(self, to: str) -> str | None: ...
    @property
    def congested(self) -> bool: ...
    def must_wait(self, to: str) -> bool: ...


class _Queue:
    """The senders that wait for the same destinations."""

    def __init__(self) -> None:
        self.turns: OrderedDict[asyncio.Future[None], Sequence[Outgoing]] = OrderedDict()
        self.size = 0


class Senders:
    """Collects messages for the node. After it has called `announce`, the driver calls `take`."""

    def __init__(self, node: RouteStatus, announce: Callable[[], None]) -> None:
        self._node = node
        self._announce = announce
        self._accepted: list[Outgoing] = []
        self._accepted_size = 0
        self._queues: OrderedDict[frozenset[str], _Queue] = OrderedDict()
        """By destinations; the one that was served last comes last."""
        self._waiting_size = 0
        self._open = True
        self.refused = 0
        """Calls that were refused as `overloaded`."""

    def __len__(self) -> int:
        """How many senders wait."""
        return sum(len(queue.turns) for queue in self._queues.values())

    async def send(self, messages: Sequence[Outgoing]) -> None:
        """Return once all these messages are accepted. Raises `SendRefused`, and sends none."""
        if not self._open:
            raise SendRefused("stopping", "the node is stopping")
        self._check_addressees(messages)
        destinations = frozenset(message.to for message in messages)
        queue = self._queues.get(destinations)
        if not (queue and queue.turns) and self._has_room(destinations):
            self._accept(messages)
        else:
            await self._wait(destinations, messages)

    def take(self) -> SendRequested:
        """Remove the accepted messages, and return them as an event."""
        event = SendRequested(tuple(self._accepted))
        self._accepted.clear()
        self._accepted_size = 0
        return event

    def admit(self) -> None:
        """Accept the messages of waiting senders while there is room. Call it after events."""
        for destinations, queue in list(self._queues.items()):
            while queue.turns and self._has_room(destinations):
                self._queues.move_to_end(destinations)
                self._admit(*queue.turns.popitem(last=False))

    def _admit(self, turn: asyncio.Future[None], messages: Sequence[Outgoing]) -> None:
        if turn.done():  # the sender was cancelled, or refused
            return
        try:
            # The congestion may have ended because the addressee is gone.
            self._check_addressees(messages)
        except SendRefused as refusal:
            turn.set_exception(refusal)
        else:
            self._accept(messages)
            turn.set_result(None)

    def close(self) -> None:
        """Refuse the senders that wait, and all later ones."""
        self._open = False
        for turn in (turn for queue in self._queues.values() for turn in queue.turns):
            if not turn.done():
                turn.set_exception(SendRefused("stopping", "the node is stopping"))

    def _has_room(self, destinations: frozenset[str]) -> bool:
        if self._accepted_size >= BATCH_BYTES:
            return False
        return not (self._node.congested and any(map(self._node.must_wait, destinations)))

    def _check_addressees(self, messages: Sequence[Outgoing]) -> None:
        for message in messages:
            why = self._node.unreachable(message.to)
            if why == "unproven":
                raise SendRefused(why, _UNPROVEN)
            if why:
                detail = f"Member '{message.to}' {_UNREACHABLE.get(why, why)}"
                raise SendRefused("unreachable", detail)

    def _accept(self, messages: Sequence[Outgoing]) -> None:
        if messages and not self._accepted:
            self._announce()
        self._accepted += messages
        self._accepted_size += _size(messages)

    async def _wait(self, destinations: frozenset[str], messages: Sequence[Outgoing]) -> None:
        size, queue = CALL + _size(messages), self._queues.get(destinations, _Queue())
        if queue.size + size > WAITING or self._waiting_size + size > ALL_WAITING:
            raise self._overloaded("too many messages wait to be sent")
        loop = asyncio.get_running_loop()
        turn = loop.create_future()
        timer = loop.call_later(SEND_TIMEOUT, self._give_up, turn)
        self._queues[destinations] = queue
        queue.turns[turn] = messages
        queue.size += size
        self._waiting_size += size
        try:
            await turn
        finally:
            timer.cancel()
            queue.turns.pop(turn, None)
            queue.size -= size
            self._waiting_size -= size
            if not queue.size:
                del self._queues[destinations]

    def _give_up(self, turn: asyncio.Future[None]) -> None:
        if not turn.done():
            turn.set_exception(self._overloaded("the peers do not take messages as fast"))

    def _overloaded(self, detail: str) -> SendRefused:
        self.refused += 1
        return SendRefused("overloaded", f"{detail}: nothing was sent, try again later")


def _size(messages: Sequence[Outgoing]) -> int:
    return sum(RECORD + len(message.topic) + len(message.value) for message in messages)
