"""Decrypts, validates and decodes incoming frames, and drops duplicates."""

from collections.abc import Callable

from gossip.core.errors import EnvelopeFault, FrameFault
from gossip.core.helpers.bounded import BoundedDict
from gossip.core.machine.context import COMPLAINT_LENGTH, Context
from gossip.core.machine.events import FrameReceived
from gossip.core.machine.links import Link
from gossip.core.peering.admission import AdmissionControl
from gossip.core.peering.reconnect import Reconnector
from gossip.core.roster.slow_links import SlowLinks
from gossip.core.trust import rejections
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.decoding import decode
from gossip.core.wire.messages import Envelope, Heartbeat, Join, Leave


class Frames:
    """Decodes incoming frames, and calls `deliver` for each message that passes the checks.

    `deliver` receives the link, the message and the decrypted frame. It may raise `FrameFault`.
    """

    def __init__(
        self,
        context: Context,
        table: MemberTable,
        admission: AdmissionControl,
        reconnector: Reconnector,
        slow_links: SlowLinks,
        deliver: Callable[[Link, Envelope, bytes], None],
    ) -> None:
        self._context = context
        self._table = table
        self._admission = admission
        self._reconnector = reconnector
        self._slow_links = slow_links
        self._deliver = deliver
        self._seen = BoundedDict[str, None](context.config.max_message_history)
        """The IDs of recent messages, used to drop duplicates."""

    def receive(self, event: FrameReceived) -> None:
        """Handle one frame."""
        link = self._context.links.get(event.link)
        if link is None:
            return
        data = event.data
        if isinstance(data, str):
            data = data.encode("utf-8", "surrogatepass")
        frame = data if link.receive_cipher is None else link.receive_cipher.decrypt(data)
        if frame is None:
            self._context.refuse("decryption")
            why = (
                "A frame from the peer couldn't be decrypted, because frames were changed, lost or"
                " repeated in transit. Check any proxy between the two nodes."
            )
            self._context.close_for_fault(link, "decryption", why)
            return
        try:
            if (message := self._decode(link, frame, len(data))) is not None:
                self._deliver(link, message, frame)
        except FrameFault as fault:
            self._on_fault(link, fault)

    def _on_fault(self, link: Link, fault: FrameFault) -> None:
        """Report an invalid frame, and close the link if the peer has sent too many.

        A peer that still has to authenticate is refused at its first invalid frame.
        """
        if self._admission.awaits_proof(link):
            why = str(fault)[:COMPLAINT_LENGTH]
            self._admission.refuse(link, rejections.invalid_frame(why))
            return
        self._context.reject(link, fault.reason, str(fault))
        # Count the error towards closing the connection, unless a legacy peer may only have relayed
        # another node's malformed message.
        if not (_may_be_legacy(link) and isinstance(fault, EnvelopeFault)):
            link.faults += 1
            if link.faults >= self._context.config.limits.faults:
                why = (
                    f"The peer sent too many invalid frames (the last error was {fault.reason!r})."
                    " The input_refused warnings show what to fix in the sender."
                )
                self._context.close_for_fault(link, fault.reason, why)

    def _decode(self, link: Link, data: bytes, size: int) -> Envelope | None:
        """Validate and decode a frame whose size before decryption was `size` bytes.

        Returns None if the frame should be dropped without counting as an error, such as a
        duplicate.
        """
        context, limits = self._context, self._context.config.limits
        # A legacy (TypeScript) node sends all its data in one large frame, before we can tell what
        # kind of node it is. So on a connection that we opened, allow that frame size even if the
        # peer hasn't joined yet.
        legacy = _may_be_legacy(link)
        unauthenticated = self._admission.awaits_proof(link)
        if unauthenticated:
            max_size = limits.frame_of_stranger
        else:
            max_size = limits.frame_accepted_plain if legacy else limits.frame_accepted
        if size > max_size:
            raise FrameFault("size", f"the frame has {size:,} bytes, and the limit is {max_size:,}")
        message = decode(data, limits)
        if unauthenticated and not self._admission.accepts_before_proof(message):
            context.refuse("not-admitted")
            if link.dialed is not None:
                self._admission.refuse(link, rejections.UNAUTHENTICATED)
            return None
        if context.encoder.is_own(message.id):
            context.stats.duplicates += 1
            if isinstance(message.body, Join) and link.peer is None:
                # We received our own `join` message, so this node has connected to itself.
                self._reconnector.on_self_dial(link, message.id)
            return None
        self._mark_received(link)
        self._slow_links.received(link, len(data))
        if message.id in self._seen:
            context.stats.duplicates += 1
            return None
        # Don't remember IDs from peers that still have to authenticate. They could otherwise evict
        # the IDs of members' messages from the history.
        if message.id and not (unauthenticated or _is_ignored_relay(link, message)):
            self._seen[message.id] = None
        context.stats.messages_received += 1
        return message

    def _mark_received(self, link: Link) -> None:
        link.received = self._context.now.monotonic
        if link.joined and (member := self._table.get(link.peer or "")) is not None:
            self._table.on_frame(member)


def _may_be_legacy(link: Link) -> bool:
    """Return True if the peer has joined as a legacy node, or may be one that we connected to.

    A legacy node that opens a connection sends its own `join` before anything else.
    """
    return not link.native and (link.joined or link.dialed is not None)


def _is_ignored_relay(link: Link, message: Envelope) -> bool:
    """Return True for a relayed `leave` or heartbeat that this node ignores.

    Its ID must not be remembered, or the original would be dropped as a duplicate if it arrives
    later, directly from the sender.
    """
    body = message.body
    ends_here = isinstance(body, Leave) or (isinstance(body, Heartbeat) and not message.ttl)
    return ends_here and message.sender != link.peer
