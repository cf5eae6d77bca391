"""Initial sync: a new node downloads the cluster's data before it reports that it is ready.

A node is *complete* once it has pulled the data from the complete peer with the most entries, and
has written that data to disk. It stays complete across restarts. Each root hash shows whether its
sender is complete. Legacy nodes always count as complete. `phases` lists the states that a node
goes through.

A node may bootstrap a cluster by mistake, because an existing cluster was unreachable. So a *young*
node, which has spent less than `ESTABLISHED_AFTER` seconds connected to complete peers, catches up
again if it connects to a complete peer that has more than twice as many entries. This rule doesn't
depend on the nodes' wall clocks. A node that is no longer young doesn't repeat its initial sync, no
matter which peers join.

If the download makes no progress for a minute, the node serves the data that it has, marks its
responses as stale, and keeps trying.

If the peer with the most entries fails during the download, the node continues with its other
complete peers. It may then become ready with only their keys. If it has no other complete peer, it
stays unready until one connects, or until it is restarted with `GOSSIP_FOUND_AFTER` set.

The initial sync uses legacy nodes only if no complete native peer is responsive. The node then
reads every legacy node that it knows, because each may have keys of its own. If one of them can't
be read, the node waits for a minute without progress, and then accepts what the others have sent.
"""

from collections.abc import Callable, Iterator
from functools import partial
from math import inf

import msgspec

from gossip.core.health import Mark, Problem
from gossip.core.machine.context import Context
from gossip.core.machine.events import LinkId
from gossip.core.machine.links import Link
from gossip.core.peering.dial_scheduler import DialScheduler
from gossip.core.peering.reconnect import Reconnector
from gossip.core.replica.digests import SILENT, Root, Stage
from gossip.core.replica.phases import TRANSITIONS, Phase, Trigger
from gossip.core.replica.sync_status import ESTABLISHED_AFTER, SyncStatus
from gossip.core.replication.bootstrap import STEP, Bootstrap
from gossip.core.replication.replica import Replica
from gossip.core.spread.anti_entropy import AntiEntropy, PullCallback
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.messages import RootExchange

CATCH_UP_TIMEOUT = 60.0
"""After this many seconds without download progress, a node serves the data that it has."""
COMPARE_TIMEOUT = 10.0
"""After a restart, the first pull from a peer delays readiness by at most this many seconds."""
_STORE_EVERY = 60
"""The interval in seconds for saving how long this node has been connected to fully synced peers
(`SyncStatus.together`).
"""
_LEGACY_RETRY = 10.0
"""Seconds before we try again to read the state of a legacy node."""
_REQUIRED_PULLS = 2
"""The initial sync has finished with a peer after this many successful pulls. The second pull
fetches the writes that were made during the first.
"""
_MAX_FAILURES = 2
"""The initial sync skips a peer after this many pulls have failed without progress, provided that
the download from another peer has succeeded.
"""


class _Source(msgspec.Struct):
    """A peer that we can download from, because it reported having all the cluster's data.

    The peer remains a source even if it starts to catch up again itself. Otherwise, two nodes that
    are each missing some of the other's entries would wait for each other.
    """

    entries: int
    pulls: int = 0
    failures: int = 0
    failed_at: float = -inf
    """When the last download from this peer failed, in monotonic seconds."""


class CatchUp:
    """Finds out whether this node has its cluster's data, and downloads the data if it doesn't."""

    def __init__(
        self,
        context: Context,
        table: MemberTable,
        dials: DialScheduler,
        reconnector: Reconnector,
        replica: Replica,
        anti_entropy: AntiEntropy,
        rows: AntiEntropy,
        read_legacy: Callable[[Link, PullCallback], None],
    ) -> None:
        """`rows` syncs the membership set, and `read_legacy` downloads a legacy node's data."""
        self._context = context
        self._reconnector = reconnector
        self._dials = dials
        self._replica = replica
        self._state = replica.broadcaster.state
        self._anti_entropy = anti_entropy
        self._read_legacy = read_legacy
        self._bootstrap = Bootstrap(context, table, dials, reconnector, rows)
        self._since = 0.0
        """The monotonic time at which the initial download began or last made progress."""
        self._alone_at = inf
        """The monotonic time at which this node stops waiting for members, and assumes that it is
        alone. This applies only if a new cluster name or node ID made it discard its member list.
        """
        self._together = 0
        """The seconds spent connected to fully synced peers, counted up to `ESTABLISHED_AFTER`."""
        self._sources: dict[LinkId, _Source] = {}
        """The peers to download from. They are keyed by connection instead of node ID, because a
        peer may lose its data and then reconnect.
        """
        self._pulling = False
        """Whether a download that this class started is still running."""

    def start(self) -> None:
        """Start the initial sync or, if it finished before a restart, fetch the missed writes.

        A new node that has no peers to ask bootstraps a cluster immediately.
        """
        context = self._context
        self._together = context.sync_status.together
        self._alone_at = context.now.monotonic + max(COMPARE_TIMEOUT, context.config.found_after)
        if context.sync_status.complete:
            context.phase = Phase.COMPARING
            self._announce()
            self._poll_comparison(context.now.monotonic + COMPARE_TIMEOUT)
        else:
            context.phase = Phase.SEARCHING
            self._search()

    def store(self) -> None:
        """Save the time spent connected to fully synced peers, so that it survives a restart."""
        self._context.remember(together=self._together)

    @property
    def stale(self) -> Mark | None:
        """Why this node's responses may be stale, or None if `Replica.complete` is true."""
        if self._replica.complete:
            return None
        return Mark.PROVISIONAL if self._context.sync_status.contact is None else Mark.BEHIND

    @property
    def misses_members(self) -> bool:
        """Whether this node discarded its member list, and is waiting to learn it again."""
        context = self._context
        if not context.sync_status.forgot_members or context.now.monotonic >= self._alone_at:
            return False
        return not (self._is_in_touch() and self._reconnector.knows_members())

    # Phase transitions

    def _on(self, trigger: Trigger) -> None:
        """Move to the sync phase that follows this event, if there is one (see `TRANSITIONS`).

        Also save the sync status and notify the peers, if the new phase requires it.
        """
        context = self._context
        if (phase := TRANSITIONS[context.phase].get(trigger)) is None:
            return
        context.phase = phase
        if trigger in (Trigger.SOURCE, Trigger.FULLER, Trigger.FOUND):
            self._bootstrap.offer(willing=False)
            self._since, self._sources = context.now.monotonic, {}
            context.remember(complete=phase.caught_up, contact=context.now.wall)
        if trigger is Trigger.FOUND:
            self._bootstrap.log_new_cluster()
        self._announce()

    def _announce(self) -> None:
        """Tell the peers if our sync progress or our reason for waiting has changed.

        Both are sent with our root hash, as its `stage` and `waits` fields.
        """
        state, phase = self._state, self._context.phase
        stage, waits = phase.stage, ""
        if phase.searching:
            waits = self._bootstrap.waits_for()
        elif phase is Phase.STALLED:
            # Our download has stalled, but we know that a cluster exists. Tell peers that are still
            # looking for the data to wait, so that they don't start a new cluster immediately.
            waits = SILENT
        if self._replica.quota.has_shortfall:
            stage = Stage.FETCHING
        if (state.stage, state.waits) != (stage, waits):
            state.stage, state.waits = stage, waits
            for link in self._context.links.native():
                self._anti_entropy.broadcaster.send_exchange(link, RootExchange(state.root))

    def _search(self) -> None:
        """Check for a peer that has the data, and repeat every `STEP` seconds while searching."""
        if self._context.phase.searching:
            self._on(Trigger.SOURCE if self._context.links.legacy() else self._bootstrap.step())
            self._fetch()
        if self._context.phase.searching:
            self._context.set_timer("search", STEP, self._search)

    def on_peer_root(self, link: Link, theirs: Root) -> None:
        """Handle a peer's root hash. If the peer is fully synced, we may download from it."""
        if theirs.stage is not Stage.COMPLETE:
            return
        sync = link.sync("data")
        met, sync.was_complete = not sync.was_complete, True
        if theirs.equals(self._state.root):
            self._replica.quota.on_equal_peer()
        self._on(Trigger.SOURCE)
        fuller = theirs.n > 2 * len(self._state) and not self._replica.quota.has_shortfall
        if met and self._together < ESTABLISHED_AFTER and fuller:
            self._on(Trigger.FULLER)
        if self._is_fetching:
            self._sources.setdefault(link.id, _Source(0)).entries = theirs.n
            self._fetch()
        else:
            self._replica.tombstones.on_peer_root(theirs.floor)
            self._compare()

    # Comparing after a restart

    def _poll_comparison(self, deadline: float) -> None:
        context = self._context
        responds = any(map(_is_complete, context.links.native()))
        # Stop waiting if the quota has rejected entries. A pull can't store all the missing data
        # then, and the node must become ready so that an operator can delete keys.
        hopeless = context.now.monotonic >= deadline or self._replica.quota.has_shortfall
        # A node that discarded its member list no longer has the members' addresses, so it waits
        # for an incoming connection.
        expects_peer = self._reconnector.starting or context.sync_status.forgot_members
        if hopeless or not (responds or expects_peer):
            self._on(Trigger.COMPARED)
        if context.phase is Phase.COMPARING:
            context.set_timer("compare", STEP, partial(self._poll_comparison, deadline))
            self._compare()

    def _compare(self) -> None:
        """After a restart, pull once from a fully synced peer, even if its root hash equals ours.

        The hash from the peer's `join` may be outdated. A write with `copies=all` may have
        succeeded since then without waiting for this node, and we must not miss that write.
        """
        if self._context.phase is not Phase.COMPARING or self._pulling:
            return
        if link := next(filter(_is_complete, self._responsive_links()), None):
            self._pulling = True
            self._anti_entropy.pull_from(link, self._compared)

    def _compared(self, complete: bool) -> None:
        self._pulling = False
        if complete:
            self._on(Trigger.COMPARED)
        self._fetch()

    # Fetching

    @property
    def _is_fetching(self) -> bool:
        return self._context.phase in (Phase.FETCHING, Phase.STALLED)

    def _fetch(self) -> None:
        """Start the next download of the initial sync, or finish the sync if none is needed."""
        # `sync_status.complete` is set as soon as the download ends, even if the entries aren't on
        # disk yet.
        done = self._context.sync_status.complete
        if done or self._pulling or self._replica.quota.has_shortfall:
            return
        links = self._responsive_links()
        if native := [link for link in links if link.native and link.id in self._sources]:
            self._pull(native)
        else:
            self._read([link for link in links if not link.native])

    def _responsive_links(self) -> list[Link]:
        return list(filter(self._replica.broadcaster.is_responsive, self._context.links.best()))

    def _pull(self, links: list[Link]) -> None:
        """Start the next pull of the initial sync, or finish the sync if none is needed.

        Begin with the peer that has the most entries. Then try the other peers that still have more
        entries than this node.
        """
        sources = [(link, self._sources[link.id]) for link in links]
        wanted = [(link, source) for link, source in sources if source.pulls < _REQUIRED_PULLS]
        if len(wanted) < len(sources):
            held = len(self._state)
            wanted = [
                (link, it)
                for link, it in wanted
                if it.entries > held and it.failures < _MAX_FAILURES
            ]
        if not wanted:
            self._end()
            return
        # Among the peers with the fewest failures, prefer one that we have already pulled from.
        # Choosing by entry count alone would keep switching peers while clients are writing.
        link, source = max(wanted, key=lambda it: (-it[1].failures, it[1].pulls, it[1].entries))
        self._pulling = True
        self._anti_entropy.pull_from(link, partial(self._fetched, link, source))

    def _read(self, links: list[Link]) -> None:
        """Download from these legacy nodes, one per call, because each may have its own keys."""
        sources = [(link, self._sources.setdefault(link.id, _Source(0))) for link in links]
        before = self._context.now.monotonic - _LEGACY_RETRY
        due = [(link, it) for link, it in sources if not it.pulls and it.failed_at <= before]
        if due:
            self._pulling = True
            self._read_legacy(due[0][0], partial(self._fetched, *due[0]))
            return
        read = [it.pulls > 0 for _, it in sources]
        # Once the download has stalled, one readable legacy node is enough. The health check still
        # reports the unreadable nodes, and regular polling retries them.
        stalled = self._context.phase is Phase.STALLED
        if any(read) and (stalled or (all(read) and not self._dials.untried())):
            self._end()

    def _fetched(self, link: Link, source: _Source, complete: bool) -> None:
        self._pulling = False
        if complete and not self._replica.quota.has_shortfall:
            source.pulls += 1
            self._since = self._context.now.monotonic
            self._on(Trigger.PROGRESS)
            self._fetch()
            return
        # Count a failure only if no entries have arrived since the previous attempt failed. On a
        # slow connection, a pull can run out of time although it is making progress.
        source.failures += link.sync("data").gained_at <= source.failed_at
        source.failed_at = self._context.now.monotonic

    def _end(self) -> None:
        # Advance our cutoff time for discarding tombstones (`floor`) to match the peers' cutoffs.
        # This must wait until the download has ended. Otherwise, downloaded keys that are older
        # than the cutoff could be logged as possibly deleted.
        for link in filter(_is_complete, self._context.links.native()):
            self._replica.tombstones.on_peer_root(link.data_root.floor)
        self._context.remember(complete=True)

    def stored(self, sync_status: SyncStatus) -> None:
        """Finish the initial sync once the status that marks it as complete is on disk.

        The downloaded entries were queued before that status, so they are on disk too.
        """
        if sync_status.complete and sync_status == self._context.sync_status:
            self._on(Trigger.STORED)

    def tick(self) -> None:
        """Continue the download, and tell peers if our sync progress has changed.

        Called once a second. It also counts the seconds spent connected to fully synced peers.
        """
        if self._is_fetching:
            self._check_progress()
            self._fetch()
        self._announce()
        if self._context.sync_status.forgot_members and not self.misses_members:
            self._context.remember(forgot_members=False)
        if self._together < ESTABLISHED_AFTER and self._is_in_touch():
            self._together += 1
            if self._together % _STORE_EVERY == 0:
                self.store()

    def _check_progress(self) -> None:
        context = self._context
        links = [link for link in context.links if link.id in self._sources]
        self._sources = {link.id: self._sources[link.id] for link in links}
        self._since = max([self._since, *(link.sync("data").gained_at for link in links)])
        waited = context.now.monotonic - self._since
        self._on(Trigger.STALL if waited >= CATCH_UP_TIMEOUT else Trigger.PROGRESS)

    def _is_in_touch(self) -> bool:
        """Whether any responsive peer is fully synced. Legacy peers count as fully synced."""
        return any(not link.native or _is_complete(link) for link in self._responsive_links())

    def reasons(self) -> Iterator[str]:
        """Yield a health warning if this node hasn't caught up yet."""
        if self._context.phase.searching:
            yield from self._bootstrap.reasons()
        if not self._is_fetching:
            return
        most = max((source.entries for source in self._sources.values()), default=0)
        held = len(self._state)
        has = f"{held} of {max(most, held)} entries" if most else f"{held} entries"
        if self._context.phase is Phase.STALLED:
            yield Problem.BEHIND.reason(
                f"this node cannot finish catching up, and serves the {has} that it has"
            )
        else:
            yield Problem.CATCHING_UP.reason(f"this node has {has}")


def _is_complete(link: Link) -> bool:
    """Whether the peer reported, with its last root hash, that it has all the cluster's data."""
    return link.data_root.stage is Stage.COMPLETE
