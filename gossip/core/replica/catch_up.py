"""Initial sync: a new node fetches the state before it reports any key as missing.

Theory of operation. A store is *complete* once it has pulled from the complete peer with the most
entries, and has written them to disk. The store keeps this mark across restarts. Every root says
whether its store is complete; peers of earlier releases and legacy nodes count as complete.
`phases` lists the states that a node goes through.

A node that founds a cluster may be wrong: a cluster may exist and only be out of reach. So a
*young* store, one that has spent less than `ESTABLISHED` among complete peers, catches up again
when it meets one with more than twice as many entries. No wall clock decides which store is older.
An established store stays ready whatever joins it.

A node whose fetch makes no progress for a minute serves what it has, says so, and keeps trying.

If the peer with the most entries fails during the download, the node continues with its other
complete peers. It may then become ready with only their keys. If it has no other complete peer, it
stays unready until one connects, or until it is restarted and bootstraps a cluster again.

The node downloads from legacy nodes only if it has no complete native peer. It then reads every
legacy node that it knows, because each may have keys of its own. If one of them can't be read, the
node waits for a minute without progress, and then accepts what the others have sent.
"""

from collections.abc import Callable, Iterator
from functools import partial
from math import inf

import msgspec

from gossip.core.context import Context
from gossip.core.events import LinkId
from gossip.core.health import Mark, Problem
from gossip.core.links import Link
from gossip.core.members.dial_scheduler import DialScheduler
from gossip.core.members.member_table import MemberTable
from gossip.core.members.reconnect import Reconnector
from gossip.core.replica.anti_entropy import AntiEntropy, PullCallback
from gossip.core.replica.bootstrap import STEP, Bootstrap
from gossip.core.replica.digests import SILENT, Root, Stage
from gossip.core.replica.phases import TRANSITIONS, Phase, Trigger
from gossip.core.replica.replica import Replica
from gossip.core.replica.sync_status import ESTABLISHED, SyncStatus
from gossip.core.wire.messages import RootExchange

CATCH_UP_TIMEOUT = 60.0
"""Seconds without progress after which a node serves what it has."""
COMPARE_TIMEOUT = 10.0
"""Seconds after a restart for which `/readyz` waits for the first pull from a peer."""
_STORE_EVERY = 60
"""Seconds between two stores of `SyncStatus.together`, the time spent among complete peers."""
_LEGACY_RETRY = 10.0
"""Seconds before we try again to read the state of a legacy node."""
_PULLS = 2
"""Pulls from one peer. The second fetches what was written while the first was under way."""
_FAILURES = 2
"""Failed pulls after which we skip a source, provided that we have pulled from another."""


class _Source(msgspec.Struct):
    """A peer that was complete when we met it.

    It stays a source even if it begins to catch up itself. Otherwise two nodes that each lack some
    of the other's entries would wait for each other.
    """

    entries: int
    pulls: int = 0
    failures: int = 0
    failed_at: float = -inf
    """Monotonic seconds."""


class CatchUp:
    """Finds out whether this node has the state of its cluster, and fetches it if not."""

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
        """`rows` pulls the members. `read_legacy` fetches the state of a legacy node."""
        self._context = context
        self._reconnector = reconnector
        self._dials = dials
        self._replica = replica
        self._state = replica.broadcaster.state
        self._anti_entropy = anti_entropy
        self._read_legacy = read_legacy
        self._bootstrap = Bootstrap(context, table, dials, reconnector, rows)
        self._since = 0.0
        """Monotonic seconds when the fetch began, or when it last made progress."""
        self._alone_at = inf
        """Monotonic seconds when a node that has forgotten its members is a cluster of its own."""
        self._together = 0
        """See `SyncStatus`."""
        self._sources: dict[LinkId, _Source] = {}
        """By link, since a peer may return without its disk."""
        self._pulling = False
        """Whether a pull or a fetch of ours is under way."""

    def start(self) -> None:
        """Search for the state, unless the store is complete.

        A node without any peer to ask founds a cluster at once.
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
        """Store the time among peers, so that a restart does not make the store young again."""
        context = self._context
        contact = context.sync_status.contact and context.now.wall
        context.remember(together=self._together, contact=contact)

    @property
    def stale(self) -> Mark | None:
        """`provisional` or `behind`, unless this node has the state."""
        if self._replica.complete:
            return None
        return Mark.PROVISIONAL if self._context.sync_status.contact is None else Mark.BEHIND

    @property
    def misses_members(self) -> bool:
        """Whether this node has forgotten its members, and still expects to learn them again."""
        context = self._context
        if not context.sync_status.forgot_members or context.now.monotonic >= self._alone_at:
            return False
        return not (self._is_in_touch() and self._reconnector.knows_members())

    # The phase

    def _on(self, trigger: Trigger) -> None:
        """Apply a trigger to the phase. If that changes, tell the store and the peers."""
        context = self._context
        if (phase := TRANSITIONS[context.phase].get(trigger)) is None:
            return
        context.phase = phase
        if trigger in (Trigger.SOURCE, Trigger.FULLER, Trigger.FOUND):
            self._bootstrap.offer(willing=False)
            self._since, self._sources = context.now.monotonic, {}
            context.remember(complete=phase.caught_up, contact=context.now.wall)
        self._announce()

    def _announce(self) -> None:
        """Send our root to the peers if the stage or the wait reason in it has changed."""
        state, phase = self._state, self._context.phase
        stage, waits = phase.stage, ""
        if phase.searching:
            waits = self._bootstrap.waits_for()
        elif phase is Phase.STALLED:
            # The cluster is there, so a peer that searches must not found one at once.
            waits = SILENT
        if self._replica.quota.has_shortfall:
            stage = Stage.FETCHING
        if (state.stage, state.waits) != (stage, waits):
            state.stage, state.waits = stage, waits
            for link in self._context.links.native():
                self._anti_entropy.broadcaster.send_exchange(link, RootExchange(state.root))

    def _search(self) -> None:
        """Take the next step of the search for the state. It has a timer of its own."""
        if self._context.phase.searching:
            self._on(Trigger.SOURCE if self._context.links.legacy() else self._bootstrap.step())
            self._fetch()
        if self._context.phase.searching:
            self._context.set_timer("search", STEP, self._search)

    def on_peer_root(self, link: Link, theirs: Root) -> None:
        """Handle the root of a peer's data."""
        if theirs.stage is not Stage.COMPLETE:
            return
        sync = link.sync("data")
        met, sync.was_complete = not sync.was_complete, True
        if theirs.equals(self._state.root):
            self._replica.quota.on_equal_peer()
        self._on(Trigger.SOURCE)
        fuller = theirs.n > 2 * len(self._state) and not self._replica.quota.has_shortfall
        if met and self._together < ESTABLISHED and fuller:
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
        # Without room no pull can succeed, and an operator must be able to delete keys.
        hopeless = context.now.monotonic >= deadline or self._replica.quota.has_shortfall
        # A node that has forgotten its members cannot dial them, so it waits for their dials.
        expects_peer = self._reconnector.starting or context.sync_status.forgot_members
        if hopeless or not (responds or expects_peer):
            self._on(Trigger.COMPARED)
        if context.phase is Phase.COMPARING:
            context.set_timer("compare", STEP, partial(self._poll_comparison, deadline))
            self._compare()

    def _compare(self) -> None:
        """Pull from a complete peer, even if the root in its `join` equals ours.

        That root may be older than a write whose `copies=all` did not count us yet.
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
        """Fetch from the next source, or end if none has more for us."""
        # If the status says complete, we have everything, though perhaps not on disk yet.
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
        """Pull from the fullest source, and from those that still have more."""
        sources = [(link, self._sources[link.id]) for link in links]
        wanted = [(link, source) for link, source in sources if source.pulls < _PULLS]
        if len(wanted) < len(sources):
            held = len(self._state)
            wanted = [
                (link, it) for link, it in wanted if it.entries > held and it.failures < _FAILURES
            ]
        if not wanted:
            self._end()
            return
        # Prefer a source that we have pulled from: during writes, the fullest one keeps changing.
        link, source = max(wanted, key=lambda it: (-it[1].failures, it[1].pulls, it[1].entries))
        self._pulling = True
        self._anti_entropy.pull_from(link, partial(self._fetched, link, source))

    def _read(self, links: list[Link]) -> None:
        """Read every legacy node that we know of, since each may have keys of its own."""
        sources = [(link, self._sources.setdefault(link.id, _Source(0))) for link in links]
        before = self._context.now.monotonic - _LEGACY_RETRY
        due = [(link, it) for link, it in sources if not it.pulls and it.failed_at <= before]
        if due:
            self._pulling = True
            self._read_legacy(due[0][0], partial(self._fetched, *due[0]))
            return
        read = [it.pulls > 0 for _, it in sources]
        # After a stall, one readable node is enough. An unreadable one keeps its health reason,
        # and is retried in turn with the other legacy nodes.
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
        # A pull on a slow link may run out of time although it makes progress.
        source.failures += link.sync("data").gained_at <= source.failed_at
        source.failed_at = self._context.now.monotonic

    def _end(self) -> None:
        # Adopt the peers' floors only now, or the log would warn of every old key that we fetched.
        for link in filter(_is_complete, self._context.links.native()):
            self._replica.tombstones.on_peer_root(link.data_root.floor)
        self._context.remember(complete=True)

    def stored(self, sync_status: SyncStatus) -> None:
        """Note that a `SyncStatus` is durable, and with it all entries that came before."""
        if sync_status.complete and sync_status == self._context.sync_status:
            self._on(Trigger.STORED)

    def tick(self) -> None:
        """Watch the fetch and the quota, and count the time among peers. Called once a second."""
        if self._is_fetching:
            self._check_progress()
            self._fetch()
        self._announce()
        if self._context.sync_status.forgot_members and not self.misses_members:
            self._context.remember(forgot_members=False)
        if self._together < ESTABLISHED and self._is_in_touch():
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
        """Whether a complete peer is responsive."""
        return any(not link.native or _is_complete(link) for link in self._responsive_links())

    def reasons(self) -> Iterator[str]:
        """The health reason of a node that has not caught up."""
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
    """Whether the last root of a native peer said that it has the state."""
    return link.data_root.stage is Stage.COMPLETE
