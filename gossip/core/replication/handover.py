"""Handover: before a node stops, it asks a peer to store its entries, in case its disk is lost.

The node sends its root hash to a few peers, with a flag that means that it is leaving. Each of
these peers pulls the missing entries as soon as it can, waits until all of its own data is on disk,
and confirms. One confirmation is enough. If the root hashes are equal, the peer skips the pull but
must still confirm, because a root hash doesn't show what is on disk.

A peer that is still catching up may confirm too, because its disk then has all our entries. The
node warns the operator if no peer confirms.

A new node that stops during its first download doesn't warn if all of its entries came from peers,
and a peer with the cluster's data is still running.
"""

from functools import partial

import msgspec

from gossip.core.machine.context import Context
from gossip.core.machine.effects import HandedOver, NoticeKind, StoreSyncStatus
from gossip.core.machine.events import LinkId
from gossip.core.machine.links import Link
from gossip.core.replica.digests import Root, Stage
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.roster.member import Status
from gossip.core.roster.member_list import MemberList
from gossip.core.spread.anti_entropy import AntiEntropy
from gossip.core.wire.messages import Pulled, RootExchange

HANDOVER_TIMEOUT = 1.0
"""The time limit for a handover in seconds. The whole shutdown must fit in five seconds."""
_FANOUT = 3
"""How many peers to ask at a time. Any one of them may be frozen, or busy with another pull."""


class Handover:
    """Hands over this node's entries at shutdown, and stores the entries of peers that shut
    down.
    """

    def __init__(self, context: Context, table: MemberList, anti_entropy: AntiEntropy) -> None:
        self._context = context
        self._table = table
        self._anti_entropy = anti_entropy
        self._broadcaster = anti_entropy.broadcaster
        self._leaving = False
        self._over = False
        self._began_empty = False
        """Whether this node started without any entries."""
        self._took_over = False
        """Whether a peer that shut down has handed its entries over to this node."""
        self._pending: dict[LinkId, Link] = {}
        """The links on which we wait for a response."""
        self._tried: set[LinkId] = set()
        self._peer_lost = False
        """Whether a peer that we asked went away without leaving gracefully."""
        self._had_peer = False
        """Whether a peer has disconnected or announced its shutdown since this node started."""
        self._storing: list[Link] = []
        """The connections to peers that are shutting down, and are waiting for us to confirm that
        their entries are on our disk.
        """

    def start(self) -> None:
        """Record whether the database was empty. Call this after all entries are restored."""
        self._began_empty = len(self._broadcaster.state) == 0

    # Handing over our entries when this node shuts down

    def begin(self) -> None:
        """Start the handover with the peers that are likely to finish first.

        `HandedOver` is emitted when the handover has succeeded or failed.
        """
        self._leaving = True
        self._broadcaster.flush()
        if len(self._broadcaster.state) == 0:
            self._end()
            return
        self._context.set_timer("handover", HANDOVER_TIMEOUT, self._give_up)
        self._request()

    def _request(self) -> None:
        """Ask more peers to store our entries, until `_FANOUT` requests are pending.

        End the handover if no peer is left that is worth asking or waiting for.
        """
        staying = (link for link in self._context.links.native() if not link.leaves)
        links = [link for link in staying if link.id not in self._tried]
        for link in sorted(links, key=self._rank)[: _FANOUT - len(self._pending)]:
            self._pending[link.id] = link
            self._tried.add(link.id)
            self._broadcaster.send_exchange(
                link, RootExchange(self._broadcaster.state.root, answer=True, leaving=True)
            )
        if self._pending:
            return
        if self._may_be_cut_off():
            self._give_up()
        else:
            # Finish without a warning, because no handover is expected. Any other members are
            # legacy nodes, or have announced their own shutdown.
            self._end()

    def _may_be_cut_off(self) -> bool:
        """Whether this node may have lost contact with members that are still running.

        If so, finding no peer to hand our entries over to deserves a warning.
        """
        context, links = self._context, self._context.links
        # A member whose connection has just broken is still listed as active. So look for active
        # members without a connection, as well as for suspected and lost members.
        member_unlinked = any(not links.linked(it.record.node_id) for it in self._table.native())
        member_silent = self._table.any_silent()
        # If we have reached no peer since startup, we may be behind a network partition. Members
        # that had left gracefully may have returned without our knowledge.
        no_peer_reached = bool(context.config.bootstrap) and not (self._had_peer or links.best())
        # A node that hasn't caught up may never have been in contact with its cluster.
        not_caught_up = not context.sync_status.complete
        return (
            self._peer_lost or member_unlinked or member_silent or no_peer_reached or not_caught_up
        )

    def _rank(self, link: Link) -> tuple[bool, bool, int]:
        root, silent = link.data_root, not self._broadcaster.is_responsive(link)
        return silent, root.stage is not Stage.COMPLETE, -root.n

    def on_response(self, link: Link, response: Pulled) -> None:
        """Finish the handover if a peer that we asked has saved our entries to disk."""
        if response.stored and link.id in self._pending:
            self._end()

    def gone(self, link: Link) -> None:
        """Stop waiting for a peer that has disconnected or is shutting down, and ask another."""
        self._had_peer = self._had_peer or link.joined
        if self._pending.pop(link.id, None) is not None:
            member = self._table.get(link.peer or "")
            left = link.leaves or member is None or member.status is Status.INACTIVE
            self._peer_lost = self._peer_lost or not left
            self._request()

    def _give_up(self) -> None:
        if self._over:
            return
        if not self._has_only_downloaded():
            detail = (
                "No peer confirmed that it has all of this node's data, so some writes may exist"
                " only here. Keep the data directory, and start this node again while a peer is"
                " running."
            )
            self._context.notice(NoticeKind.NOT_HANDED_OVER, self._context.config.node_id, detail)
        self._end()

    def _has_only_downloaded(self) -> bool:
        """Whether all our entries come from an unfinished download from a cluster that still runs.

        The handover often times out in that case, because the peer first has to compare its data
        with our incomplete copy. Entries from before a restart don't qualify, because they may
        include writes that this node accepted. Neither do entries after any peer has gone, because
        that peer may have had the only other copy.
        """
        context = self._context
        has_own = context.stats.writes > 0 or self._took_over or not self._began_empty
        if has_own or self._had_peer or context.phase.caught_up:
            return False
        staying = (link for link in context.links.best() if not link.leaves)
        return any(not link.native or link.sync("data").was_complete for link in staying)

    def _end(self) -> None:
        self._over = True
        self._pending.clear()
        self._context.emit(HandedOver())

    # Storing the entries of a peer that shuts down

    def on_request(self, link: Link, theirs: Root) -> None:
        """Pull and store the missing entries from a leaving peer, unless we are leaving too."""
        known, link.leaves = link.leaves, True
        self.gone(link)
        if self._leaving or known:
            return
        if theirs.equals(self._broadcaster.state.root):
            self._store(link)
        else:
            self._anti_entropy.pull_from(link, partial(self._fetched, link))

    def _fetched(self, link: Link, complete: bool) -> None:
        # Don't confirm if we rejected any entries, for example because of the quota.
        if complete and link.sync("data").failing_since is None:
            self._store(link)

    def _store(self, link: Link) -> None:
        """Flush our entries to disk, so that we can confirm the handover to the leaving peer.

        Saving the `SyncStatus` does this, because all queued entries are saved before it.
        """
        context = self._context
        self._took_over = True
        self._storing = [*(each for each in self._storing if not each.closing), link]
        # Copy the status, so that this flush has its own object. The `stored` method checks the
        # object's identity, and so won't mistake an earlier flush for this one.
        context.sync_status = msgspec.structs.replace(context.sync_status)
        context.emit(StoreSyncStatus(context.sync_status))

    def stored(self, sync_status: SyncStatus) -> None:
        """Confirm the handover to the leaving peers, once the latest `SyncStatus` is on disk."""
        if sync_status is self._context.sync_status and not self._leaving:
            links, self._storing = self._storing, []
            for link in links:
                self._broadcaster.send_exchange(link, Pulled(stored=True))
