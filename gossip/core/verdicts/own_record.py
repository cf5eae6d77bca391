"""Publishes this node's signed description (record), and refutes reports that it has failed.

Changes are published in a new record with a higher incarnation. Only the first incarnation after a
start is stored on disk. If the node restarts with its clock set back, other nodes may therefore
still have a higher incarnation. When we see it, we publish one that is higher still.

Two nodes can have the same ID, for example after a data directory was copied. They then keep
replacing each other's row, at increasing intervals. We don't check for a running node with our ID
at startup, because that would delay every restart.
"""

from collections.abc import Callable
from math import inf

import msgspec

from gossip.core.fields import to_json
from gossip.core.machine.context import Context
from gossip.core.machine.effects import NoticeKind
from gossip.core.members.record import NodeKey, PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.roster.member import Verdict, incarnation_of, row_version
from gossip.core.roster.row_delta import to_delta
from gossip.core.roster.tags import notify_change
from gossip.core.spread.broadcast import Broadcaster
from gossip.core.trust.rejections import NEW_ID

MIN_REFUTE_INTERVAL = 1.0
"""The minimum seconds between two announcements that refute a report of this node's failure.

This limits the load that suspicions can cause. If another node uses our ID, the interval doubles
with each conflicting record, up to a quarter of `cleanup_timeout`.
"""
MIN_RENEW_INTERVAL = 1.0
"""The minimum seconds between publishing two changes to our record, such as new tags.

This limits the load from frequent changes. Refuting a suspicion or leaving doesn't wait for it.
"""
RENEW_AFTER = 600.0
"""How often, in seconds, a node without a public URL republishes its record to show that it is
alive."""
ID_TAKEN_FOR = 300.0
"""How many seconds the health check keeps warning after we see another node with our ID."""


class OwnRecord:
    """Maintains this node's own row in the member table. No other class writes that row."""

    def __init__(
        self,
        context: Context,
        key: NodeKey,
        broadcaster: Broadcaster,
        push: Callable[[Entry, bytes | None], None],
    ) -> None:
        self._context = context
        self._config = context.config
        self._key = key
        self._broadcaster = broadcaster
        self._push = push
        self._published_at = 0.0
        self._published = context.me
        """The record that we last published. `context.me` differs from it while a change is
        pending."""
        self._renew_due = 0.0
        self._foreign = Entry("", 0, None, None)
        """The newest row from a peer that superseded our own, such as a suspicion of this node."""
        self._refute_due = 0.0
        self._refute_wait = MIN_REFUTE_INTERVAL
        self._conflict = "", -inf
        """The address of another node that uses our id, and the monotonic seconds when we
        noticed."""

    @property
    def row(self) -> Entry | None:
        """This node's own entry in the member table, or None before it is first published."""
        return self._broadcaster.state.get(self._config.node_id)

    def publish(self, incarnation: int, left: int | None = None) -> Entry:
        """Sign our record, queue it for our peers, and return the new row.

        `incarnation` must be greater than any that this node has published since it started.
        """
        context = self._context
        record = msgspec.structs.replace(
            context.me, node_key=self._key.public, incarnation=incarnation, left=left
        )
        context.me = record
        value = to_json(self._key.seal(record))
        wall, me = context.now.wall, self._config.node_id
        own = Entry(me, row_version(incarnation, Verdict.ALIVE), value, left, wall, me)
        if self.row is not None:
            notify_change(context, self._published.tags, record)
        self._published_at, self._published = context.now.monotonic, record
        delta = to_delta(own, self.row)
        self._broadcaster.state.merge(own)
        self._push(own, delta)
        return own

    def leave(self) -> Entry:
        """Publish a record that announces this node's departure, and return the new row.

        Other nodes list this node as inactive for `cleanup_timeout`, and keep the row for a further
        `lost_for`.
        """
        kept = self._config.cleanup_timeout + self._config.lost_for
        left = self._context.now.wall + round(kept * 1000)
        return self.publish(self._context.me.incarnation + 1, left=left)

    def renew(self) -> None:
        """Publish a new record if one is needed, or set a timer if the rate limit prevents that.

        A new record is needed to refute a row that another node wrote about us, and after
        `context.me` has changed. A node without a public URL also republishes periodically.
        """
        context, now, own = self._context, self._context.now.monotonic, self.row
        if own is None or context.stopping:
            return
        stale = self._config.gossip_endpoint is None and now - self._published_at >= RENEW_AFTER
        overwritten = self._foreign.version >= own.version
        changed = context.me != self._published
        if not (overwritten or changed or stale):
            return
        # Changes such as new tags have their own rate limit (`_renew_due`), so that they don't
        # delay our refuting a suspicion.
        due = self._refute_due if overwritten else max(self._refute_due, self._renew_due)
        if now < due:
            # Add a millisecond, so that rounding can't make the timer fire too early.
            context.set_timer("renew", due - now + 0.001, self.renew)
            return
        if overwritten:
            context.stats.refutations += 1
            self._refute_due = now + self._refute_wait
        if changed:
            self._renew_due = now + MIN_RENEW_INTERVAL
        self.publish(max(incarnation_of(self._foreign), context.me.incarnation) + 1)

    def on_remote_row(self, entry: Entry, record: PeerRecord) -> None:
        """Handle a peer's copy of our own row, and refute it if it supersedes ours."""
        own = self.row
        if own is None or not entry.supersedes(own):
            return
        if entry.version > self._foreign.version:
            self._foreign = entry
            self._detect_id_conflict(record)
        if record.left is not None:
            # The record announces a departure, either ours before a restart or that of another node
            # with our ID. Its author no longer competes with us, so reset the backoff.
            self._refute_wait = MIN_REFUTE_INTERVAL
            self._refute_due = min(self._refute_due, self._published_at + MIN_REFUTE_INTERVAL)
        self.renew()

    def _detect_id_conflict(self, record: PeerRecord) -> None:
        """Detect whether another running node uses our ID, and slow down refutations if so.

        The first record with a different key or address may be left over from before our restart,
        so we simply replace it. If such a record arrives after we have already refuted something
        since startup, we assume that its author is running.
        """
        me = self._context.me
        ours = (me.node_key, me.gossip_endpoint) == (record.node_key, record.gossip_endpoint)
        if ours or self._context.stats.refutations == 0:
            self._refute_wait = MIN_REFUTE_INTERVAL
            return
        self._refute_wait = min(2 * self._refute_wait, self._config.cleanup_timeout / 4)
        self.on_id_conflict(record.gossip_endpoint)

    def on_id_conflict(self, url: str | None) -> None:
        """Note that another node uses our id."""
        where = url or "an unknown address"
        if self.conflicting_address is None:
            self._context.notice(NoticeKind.ID_TAKEN, where, self.explain_conflict(where))
        self._conflict = where, self._context.now.monotonic

    def explain_conflict(self, address: str) -> str:
        """Return the message for the log and the health check about a node with our ID."""
        node_id = self._context.config.node_id
        return f"Another node, at {address}, has the same ID as this node ({node_id}). {NEW_ID}"

    @property
    def conflicting_address(self) -> str | None:
        """The address of another node seen with our ID in the last five minutes, or None."""
        where, at = self._conflict
        return where if self._context.now.monotonic - at < ID_TAKEN_FOR else None
