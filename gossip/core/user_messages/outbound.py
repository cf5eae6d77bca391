"""Sends application messages, and validates and forwards the frames of other nodes.

If this node has a working link to every recipient, it sends an unsigned frame, because the link
identifies the sender. Otherwise, it adds its ID, the time and a signature, so that other nodes can
forward the frame.

A *trailer* is an empty frame that repeats the last sequence number of a stream, so that receivers
can detect the loss of the last frames. A few trailers follow each stream's last frame. A network
partition may outlast all of them, but then one side suspects the other. We therefore send the
trailers again when a member that may have missed them comes back, or when we refute a suspicion
about this node.

The timed trailers follow 1, 4 and 16 seconds after the last message. A trailer is also sent on a
new connection, and before shutting down.

Streams that contain only replies have no timed trailers, because gaps aren't reported to the sender
of a query.

To prevent replay attacks, a receiver ignores the items of a signed frame that was sent before its
own process started. This check relies on the clocks: if the sender's majority time is ahead of the
receiver's, a restart that takes less time than the difference can still let a forwarded frame
arrive twice.
"""

from collections.abc import Iterable, Iterator, Sequence
from math import inf

import msgspec
from msgspec import Raw
from msgspec.structs import replace

from gossip.core import fields
from gossip.core.errors import EntryFault, FrameFault
from gossip.core.fields import MALFORMED, to_json
from gossip.core.helpers.bounded import BoundedDict
from gossip.core.machine.context import CloseCode, Context
from gossip.core.machine.links import Link
from gossip.core.machine.message_items import REPLIES, DeliveredMessage, Outgoing, Position
from gossip.core.members.record import NodeKey, is_signed
from gossip.core.replica import canonical_json
from gossip.core.roster.member import Member, Status
from gossip.core.roster.member_list import MemberList
from gossip.core.trust.admission_rules import Admission
from gossip.core.user_messages.deadlines import Deadlines
from gossip.core.user_messages.inbound import MAX_FRESH_AGE, InboundStreams, is_forged_id
from gossip.core.user_messages.router import MessageRouter
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.ciphers import TAG_SIZE
from gossip.core.wire.encoding import framed, pages
from gossip.core.wire.messages import MAX_POST_HOPS, MAX_POST_ITEMS, Post, PostItem

TRAILERS = 1.0, 4.0, 16.0
"""How many seconds after a stream's last message each trailer (an empty frame that repeats the last
sequence number) is sent."""
_MAX_BATCH = 100
"""The maximum number of scheduled trailers (empty frames that reveal lost messages) per second.

This limits CPU time, because each may need signing.
"""

_LABEL = b"gossipnode post 1"
_MAX_SEEN_FRAMES = 16_384
"""How many signed frames are remembered so that duplicates can be dropped. This covers a few
seconds of heavy traffic."""
_CLOCKS_DIFFER = 2.0
"""The assumed maximum difference, in seconds, between two nodes' estimates of the cluster's
time."""
_ADVERTISE_EVERY = 1.0
"""The minimum time in seconds between two broadcasts that only announce a route to this node."""
_NODE_ID_BYTES = 2_048
"""The bytes of a frame that are reserved for the sender's and the recipient's node IDs.

JSON escapes may make an ID six times as long.
"""

_item = msgspec.json.Decoder(PostItem).decode


class OutboundStream(msgspec.Struct):
    """The state of our outgoing messages to one destination. Times are on the monotonic clock."""

    last: int = 0
    """The sequence number of the last frame that was sent."""
    sent_at: float = 0.0
    trailers_from: float = 0.0
    """When the countdown to the stream's empty follow-up frames (see `TRAILERS`) started."""
    only_replies: bool = True


class OutboundStreams:
    """Our outgoing streams by destination, which is a node ID, or empty for broadcasts."""

    def __init__(self, context: Context, table: MemberList) -> None:
        self._context = context
        self._table = table
        self._changed = table.follow()
        self._streams: dict[str, OutboundStream] = {}
        """The streams, ordered from least to most recently used."""
        self._forgotten = OutboundStream()
        """The initial state for new streams. It has the highest sequence number of any stream that
        was evicted from `_streams`. A recreated stream continues from that number, because its
        receiver may remember the earlier numbers and would drop such frames as duplicates.
        """
        self._trailing: dict[str, int] = {}
        """For each destination, how many trailers (empty follow-up frames) have been due so far.

        A destination is removed after its last trailer.
        """
        self._silent: dict[str, float] = {}
        """For each suspected or lost member, the time at which we first saw that status."""
        self._refutations = 0

    def get(self, to: str) -> OutboundStream | None:
        """Return the stream to this destination, or None if it was never used or was evicted."""
        return self._streams.get(to)

    def advance(self, to: str, *, only_replies: bool) -> OutboundStream:
        """Advance the stream's sequence number for a new frame, and return the previous state."""
        now = self._context.now.monotonic
        before = self._streams.pop(to, self._forgotten)
        self._streams[to] = OutboundStream(
            before.last + 1, now, now, only_replies and before.only_replies
        )
        self._trailing[to] = 0
        if len(self._streams) > self._context.config.limits.members:
            oldest = next(iter(self._streams))
            self._trailing.pop(oldest, None)
            stream = self._streams.pop(oldest)
            self._forgotten = OutboundStream(max(stream.last, self._forgotten.last), stream.sent_at)
        return before

    def pop_due(self) -> list[str]:
        """Return the destinations to send a scheduled trailer (empty follow-up frame) to now.

        Called once a second.
        """
        # Call this even without streams, or the ids of changed members would pile up.
        self._detect_returns()
        now, streams = self._context.now.monotonic, self._streams
        trailing = self._trailing.items()
        due = [
            to for to, trailers in trailing if now - streams[to].trailers_from >= TRAILERS[trailers]
        ]
        for to in due[:_MAX_BATCH]:
            if (trailers := self._trailing.pop(to) + 1) < len(TRAILERS):
                self._trailing[to] = trailers
        # Skip suspected and lost members, because a frame for them would be flooded through the
        # whole cluster for nothing.
        return [
            to for to in due[:_MAX_BATCH] if not (to in self._silent or streams[to].only_replies)
        ]

    def _detect_returns(self) -> None:
        for node_id in self._changed:
            member = self._table.get(node_id)
            if member is not None and member.status in (Status.SUSPECTED, Status.LOST):
                self._silent.setdefault(node_id, self._context.now.monotonic)
            elif (since := self._silent.pop(node_id, None)) is not None:
                for to in "", node_id:
                    if (
                        to in self._streams
                        and self._streams[to].trailers_from > since - TRAILERS[-1]
                    ):
                        self._mark_again(to)
        self._changed.clear()
        if self._refutations != self._context.stats.refutations:
            self._refutations = self._context.stats.refutations
            for to in self._streams:
                self._mark_again(to)

    def _mark_again(self, to: str) -> None:
        # Schedule the stream's trailers (empty frames that reveal lost messages) again. If the
        # first trailer is still waiting to be sent, keep the current schedule. Otherwise, each
        # member that reconnects would postpone that trailer.
        if self._trailing.get(to) != 0:
            self._streams[to].trailers_from = self._context.now.monotonic
            self._trailing[to] = 0


class UserMessages:
    """Sends and receives the application messages of one node."""

    def __init__(self, context: Context, table: MemberTable, key: NodeKey) -> None:
        self._context = context
        self._limits = context.config.limits
        self._me = context.config.node_id
        self._table = table
        self._key = key
        self._id_is_borrowed = is_forged_id(self._me, key.public)
        self._router = MessageRouter(context, table)
        self._outbound = OutboundStreams(context, table)
        self._deadlines = Deadlines(context)
        self._inbound = InboundStreams(context, table)
        self._seen = BoundedDict[tuple[bytes, bool], None](_MAX_SEEN_FRAMES)
        self._started_at = 0.0
        self._advertised_at = -inf

    def start(self) -> None:
        """Record the start time. Messages that were sent before this time don't count as lost."""
        self._started_at = self._context.now.monotonic

    def unreachable(self, to: str) -> str | None:
        """Return why a message can't be sent to `to` (empty for all), or None if it can."""
        rules = self._context.rules
        if self._id_is_borrowed and rules.mode is Admission.REQUIRE and rules.members is None:
            # Our node ID has the format of a public key's hash, but isn't the hash of our own key.
            # Members would drop the message as forged (see `InboundStreams.may_send_as`).
            return "unproven"
        if to in ("", self._me):
            return None
        if (member := self._table.get(to)) is None:
            return "unknown"
        if member.status in (Status.INACTIVE, Status.LOST):
            return "gone"
        return None if member.record.native else "unsupported"

    @property
    def congested(self) -> bool:
        """Whether messages pile up on a working link, so senders should check `must_wait`."""
        return self._router.congested

    def must_wait(self, to: str) -> bool:
        """Whether a message to this member (or to all, if `to` is empty) should be delayed."""
        return to != self._me and self._router.must_wait(to)

    def reasons(self) -> Iterator[str]:
        """Yield a health warning if some peers receive messages too slowly."""
        return self._router.reasons()

    # Sending

    def send(self, outgoing: Sequence[Outgoing]) -> None:
        """Send messages of local clients."""
        me = self._me
        self._context.stats.posts_sent += len(outgoing)
        by_destination: dict[str, list[bytes]] = {}
        for each in outgoing:
            if self.unreachable(each.to):
                self._context.refuse("post-unreachable")
            elif each.to != me:
                sent = self._deadlines.stamp() if each.timeout else 0
                item = PostItem(each.topic, Raw(each.value), each.reply, sent, each.timeout)
                by_destination.setdefault(each.to, []).append(to_json(item))
        listened = {it.to for it in outgoing if not (it.to and it.topic.startswith(REPLIES))}
        positions = {
            to: self._send_items(to, items, only_replies=to not in listened)
            for to, items in by_destination.items()
        }
        of_all = iter(positions.get("", ()))
        self._inbound.deliver(
            self._local_delivery(each, None if each.to else next(of_all, None))
            for each in outgoing
            if each.to in ("", me)
        )

    def _local_delivery(self, sent: Outgoing, position: Position | None) -> DeliveredMessage:
        deadline = self._context.now.wall + sent.timeout if sent.timeout else None
        return DeliveredMessage(
            self._me, sent.topic, sent.value, sent.to, sent.reply, position, deadline
        )

    def _send_items(self, to: str, items: list[bytes], *, only_replies: bool) -> list[Position]:
        positions: list[Position] = []
        for start in range(0, len(items), MAX_POST_ITEMS):
            for page in pages(
                items[start : start + MAX_POST_ITEMS], self._limits.frame_sent - _NODE_ID_BYTES
            ):
                stream = self._outbound.advance(to, only_replies=only_replies)
                post = self._post(to, stream, map(Raw, page))
                positions += ((post.run, post.n, index) for index in range(len(post.items)))
                self._route(post)
        return positions

    def _post(self, to: str, stream: OutboundStream, items: Iterable[Raw] = ()) -> Post:
        """Build the stream's next frame. An empty frame repeats the last sequence number."""
        idle = round((self._context.now.monotonic - stream.sent_at) * 1000) if stream.last else 0
        items = tuple(items)
        return Post(self._context.me.started, stream.last + bool(items), idle, items, to)

    def _route(self, post: Post) -> None:
        if (links := self._router.direct(post.to)) is not None:
            self._router.send(links, post)
        else:
            self._sign_and_spread(post)

    def _sign_and_spread(self, post: Post) -> None:
        hops = self._context.config.hops_left(MAX_POST_HOPS)
        post = replace(post, origin=self._me, at=self._table.clocks.majority_time(), hops=hops)
        self._router.spread(replace(post, signature=self._key.sign(signed_text(post))))

    # Trailers: empty frames that let receivers detect lost messages

    def tick(self) -> None:
        """Report gaps in incoming streams, and send any due trailers (empty follow-up frames).

        Called each second.
        """
        self._inbound.tick()
        self._deadlines.tick()
        self._router.tick()
        for to in self._outbound.pop_due():
            if (stream := self._outbound.get(to)) and not self.unreachable(to):
                self._route(self._post(to, stream))
        for link in self._context.links.native():
            if not link.has_trailer:
                # Send our sequence numbers on each new link, so that the peer can detect frames
                # that were lost when its previous link broke.
                self._send_trailers(link)

    def stop(self) -> None:
        """At shutdown, send our final sequence numbers to all non-legacy peers."""
        for link in self._context.links.native():
            self._send_trailers(link)

    def _send_trailers(self, link: Link) -> None:
        link.has_trailer = True
        for to in "", link.peer or "":
            if (stream := self._outbound.get(to)) is not None:
                self._router.send([link], self._post(to, stream))

    def closed(self, link: Link, code: int | None) -> None:
        """Handle a closed link. If the peer left cleanly, its departure doesn't count as a gap."""
        member = self._table.get(link.peer or "")
        if code == CloseCode.GOODBYE and member is not None and member.record.left is not None:
            self._inbound.on_leave(member)

    # Receiving

    def receive(self, link: Link, post: Post) -> None:
        """Handle a peer's frame of application messages. Raises `FrameFault` if it is invalid."""
        self._router.note(link, post)
        if post.origin:
            self._receive_signed(link, post)
            return
        if post.to not in ("", self._me) or sum(map(len, post.items)) > self._limits.frame_sent:
            most = self._limits.frame_sent
            why = f"The messages are addressed to another node, or exceed {most:,} bytes."
            raise FrameFault("post", why)
        member = self._table.get(link.peer or "")
        key = link.proven.node_key if link.proven else ""
        if member is None or not self._inbound.may_send_as(member, key):
            self._context.refuse("post-origin")
        else:
            self._take(member, post, self._read(member, post, age=0.0), age=0.0)

    def _receive_signed(self, link: Link, post: Post) -> None:
        name = post.signature, post.flood
        if post.origin == self._me or name in self._seen or self._inbound.has(post):
            self._context.stats.duplicates += 1
            self._router.learn_spare(post, link)
            return
        # Drop a frame with an unverifiable signature, but don't blame the peer that forwarded it.
        # That peer may have a different record for the original sender than we do.
        if (member := self._signer(post)) is None:
            self._context.refuse("post-origin")
            return
        if len(framed(replace(post, flood=True))) + TAG_SIZE > self._limits.frame_sent:
            raise FrameFault("post", f"The frame exceeds {self._limits.frame_sent:,} bytes.")
        age = (self._table.clocks.majority_time() - post.at) / 1000
        messages = self._read(member, post, age)
        self._seen[name] = None
        if not -MAX_FRESH_AGE <= age <= min(MAX_FRESH_AGE, self._uptime):
            # Drop the messages, because the frame may be a replay that we can't recognize. Either
            # its timestamp is more than `MAX_FRESH_AGE` seconds from now, or it was sent before
            # this node started and may have been delivered before a restart. Make no allowance for
            # a sender whose clock is behind, because we may lose a message but must not deliver it
            # twice.
            self._context.refuse("post-stale")
            if post.to in ("", self._me) and post.run == member.record.started:
                self._inbound.take(member, post, ())
            return
        self._router.learn(post, link)
        hops = self._context.config.hops_left(post.hops - 1, forwarded=True)
        if hops >= 0 and post.to != self._me:
            onward = replace(post, hops=hops)
            self._context.stats.posts_forwarded += self._router.spread(
                onward, link, eager_only=self._needs_few_links(post)
            )
        if post.to in ("", self._me):
            self._take(member, post, messages, age)
        if post.flood and post.to == self._me:
            self._advertise_route()

    def _needs_few_links(self, post: Post) -> bool:
        """Whether this frame can be forwarded on just the eager links, instead of all links.

        This is true for two kinds of empty broadcast frame. One announces a route to a sender whose
        broadcast sequence number is still 0. The other is an early trailer (a frame that reveals
        lost messages). Missing an early trailer is harmless, because the final trailer is forwarded
        on all links.
        """
        # If GOSSIP_MAX_TTL is set, always use every link. Nodes learn their route to the sender
        # from the path that this frame takes. Fewer links would mean longer routes, which could
        # exceed the hop limit.
        if post.items or post.to or self._context.config.max_ttl_is_set:
            return False
        return not post.n or TRAILERS[0] <= post.idle / 1000 < TRAILERS[-1]

    def _advertise_route(self) -> None:
        """Broadcast an empty frame so that other nodes learn a route to this node.

        Call this after receiving a frame that was flooded because some node had no route. It sends
        at most one broadcast per second.
        """
        now = self._context.now.monotonic
        if now - self._advertised_at >= _ADVERTISE_EVERY:
            self._advertised_at = now
            self._sign_and_spread(self._post("", self._outbound.get("") or OutboundStream()))

    def _signer(self, post: Post) -> Member | None:
        """Return the member that originally sent this frame, or None if that can't be verified."""
        member = self._table.get(post.origin)
        if member is None or not self._inbound.may_send_as(member, member.record.node_key):
            return None
        signed = is_signed(signed_text(post), post.signature, member.record.node_key)
        return member if signed else None

    def _read(self, member: Member, post: Post, age: float) -> tuple[DeliveredMessage, ...]:
        """Validate and decode the messages in a frame.

        Raises `FrameFault` if any message is invalid, so that the frame isn't forwarded.
        """
        sender, limits, messages = member.record.node_id, self._limits, []
        try:
            for index, text in enumerate(map(bytes, post.items)):
                # Unknown fields are forwarded too, so they must be UTF-8 and of bounded depth.
                item = _item(text.decode())
                if canonical_json.depth_exceeds(text, limits.depth + 1):
                    raise FrameFault("post", f"A message is nested deeper than {limits.depth}.")
                if not all(fields.is_text(t, limits.key) for t in (item.topic, item.reply or "-")):
                    raise FrameFault("post", f"A topic must be 1 to {limits.key} bytes long.")
                value = canonical_json.normalise(bytes(item.value), limits)
                position = None if post.to else (post.run, post.n, index)
                deadline = self._deadlines.of(item, member, age - _CLOCKS_DIFFER)
                messages.append(
                    DeliveredMessage(
                        sender, item.topic, value, post.to, item.reply, position, deadline
                    )
                )
        except (EntryFault, *MALFORMED) as error:
            raise FrameFault("post", f"The frame contains an invalid message: {error}") from None
        return tuple(messages)

    def _take(
        self, member: Member, post: Post, messages: tuple[DeliveredMessage, ...], age: float
    ) -> None:
        # If the stream's previous frame was sent before this node started, it doesn't count as
        # lost. That frame's age is the sender's idle time plus the current frame's `age`. Subtract
        # the possible clock skew, so that a frame that we really lost doesn't look too old.
        before_us = post.idle / 1000 + max(0.0, age - _CLOCKS_DIFFER) > self._uptime
        previous = post.n - bool(messages)
        self._inbound.take(member, post, messages, before_us=previous if before_us else 0)

    @property
    def _uptime(self) -> float:
        return self._context.now.monotonic - self._started_at


def signed_text(post: Post) -> bytes:
    """Return the bytes that the signature of a frame covers."""
    signed = post.origin, post.run, post.to, post.n, post.idle, post.at, post.items
    return _LABEL + to_json(signed)
