"""Our own record: publishes it as our row, and refutes verdicts about this node.

For each change, a node publishes a record of a later incarnation. Only the first one of a run comes
from the store: the later ones are not saved. If others still have one of those after a restart that
set the clock back, we go above it.

Two nodes with one id, as from a copied data directory, replace each other's row, each time after
twice as long. To query the old node first would delay every restart.
"""

from collections.abc import Callable
from math import inf

import msgspec

from gossip.core.context import Context
from gossip.core.effects import NoticeKind
from gossip.core.members.member import Verdict, incarnation_of, row_version
from gossip.core.members.record import NodeKey, PeerRecord
from gossip.core.members.row_delta import to_delta
from gossip.core.members.tags import notify_change
from gossip.core.replica.broadcast import Broadcaster
from gossip.core.replica.entries import Entry
from gossip.core.wire.fields import to_json

MIN_REFUTE_INTERVAL = 1.0
"""Seconds between two refutations, which bounds the cost of accusations. If another node uses our
id, they double each time, up to a quarter of `cleanup_timeout`."""
MIN_RENEW_INTERVAL = 1.0
"""Seconds between two records with new content, which bounds the cost of changing tags."""
RENEW_AFTER = 600.0
"""Seconds after which a node that nobody can dial renews its record, to show that it is alive."""
ID_TAKEN_FOR = 300.0
"""Seconds for which health reports that another node uses our id."""


class OwnRecord:
    """Our own row. Only this class writes it."""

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
        """Our record as others have it. `context.me` differs while a change waits."""
        self._renew_due = 0.0
        self._foreign = Entry("", 0, None, None)
        """The latest of our own rows that another node wrote."""
        self._refute_due = 0.0
        self._refute_wait = MIN_REFUTE_INTERVAL
        self._conflict = "", -inf
        """The address of another node that uses our id, and the monotonic seconds when we
        noticed."""

    @property
    def row(self) -> Entry | None:
        """Our row as we last wrote it."""
        return self._broadcaster.state.get(self._config.node_id)

    def publish(self, incarnation: int, left: int | None = None) -> Entry:
        """Sign our record, queue it for our peers, and return the new row.

        `incarnation` must be greater than any that this node has used before.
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
        """Publish a later record as soon as we may, if one is due.

        It is due to refute a row that another node wrote, when `context.me` has changed, and now
        and then if nobody can dial us.
        """
        context, now, own = self._context, self._context.now.monotonic, self.row
        if own is None or context.stopping:
            return
        stale = self._config.gossip_endpoint is None and now - self._published_at >= RENEW_AFTER
        overwritten = self._foreign.version >= own.version
        changed = context.me != self._published
        if not (overwritten or changed or stale):
            return
        # Changes have a pause of their own, so that they delay no refutation.
        due = self._refute_due if overwritten else max(self._refute_due, self._renew_due)
        if now < due:
            # A millisecond more, or rounding could make it fire too early.
            context.set_timer("renew", due - now + 0.001, self.renew)
            return
        if overwritten:
            context.stats.refutations += 1
            self._refute_due = now + self._refute_wait
        if changed:
            self._renew_due = now + MIN_RENEW_INTERVAL
        self.publish(max(incarnation_of(self._foreign), context.me.incarnation) + 1)

    def on_remote_row(self, entry: Entry, record: PeerRecord) -> None:
        """Check our own row as a peer has it."""
        own = self.row
        if own is None or not entry.supersedes(own):
            return
        if entry.version > self._foreign.version:
            self._foreign = entry
            self._detect_id_conflict(record)
        if record.left is not None:
            # The other node with our id has left, and will not replace our row again.
            self._refute_wait = MIN_REFUTE_INTERVAL
            self._refute_due = min(self._refute_due, self._published_at + MIN_REFUTE_INTERVAL)
        self.renew()

    def _detect_id_conflict(self, record: PeerRecord) -> None:
        """Find out whether another living node writes our row.

        One foreign row may stem from an earlier run of this node, and we replace it. If another one
        then replaces ours, its writer is alive.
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
            self._context.notice(NoticeKind.ID_TAKEN, where, "another node uses this node's id")
        self._conflict = where, self._context.now.monotonic

    @property
    def conflicting_address(self) -> str | None:
        """The address of another node that used our id in the last minutes, if any."""
        where, at = self._conflict
        return where if self._context.now.monotonic - at < ID_TAKEN_FOR else None
