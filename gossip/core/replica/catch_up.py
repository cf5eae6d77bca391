"""Initial sync: a new node fetches the state before it reports any key as missing.

Theory of operation. A store is *complete* once it has pulled from the fullest complete peer, and
that is durable. It remembers this. Every root says whether its store is complete; peers of earlier
releases and legacy nodes count as complete.

    SEARCHING ── meets a complete peer ──▶ FETCHING ── has pulled and stored ──▶ COMPLETE
        └─────── founds a cluster (`bootstrap`) ─────────────────────────────────▶   │
                                              ▲─── is young, meets a fuller store ───┘

A founder may be wrong: the cluster may only be out of reach. So a young store catches up again when
it meets a far fuller one. No clock says which is older. An established store stays ready whatever
joins it.

A node whose fetch makes no progress for a minute serves what it has, says so, and keeps trying.
"""

from collections.abc import Callable, Iterator
from functools import partial
from math import inf

import msgspec

from gossip.core.context import Context
from gossip.core.events import LinkId
from gossip.core.links import Link
from gossip.core.members.dial_scheduler import DialScheduler
from gossip.core.members.member_list import MemberList
from gossip.core.members.reconnect import Reconnector
from gossip.core.replica.anti_entropy import AntiEntropy, PullCallback
from gossip.core.replica.bootstrap import STEP, Bootstrap, Outcome
from gossip.core.replica.digests import SILENT, Root, Stage
from gossip.core.replica.replica import Replica
from gossip.core.replica.sync_status import ESTABLISHED, SyncStatus
from gossip.core.wire.messages import RootExchange

CATCH_UP_TIMEOUT = 60.0
"""Seconds without progress after which a node serves what it has."""
_LEGACY_RETRY = 10.0
"""Seconds before we try again to read the state of a legacy node."""
_PULLS = 2
"""Pulls from one peer. The second fetches what was written while the first was under way."""
_FAILURES = 2
"""Pulls that may fail before we do without a source, if we have pulled from another."""


class _Source(msgspec.Struct):
    """A peer that was complete when we met it.

    It stays a source if it begins to catch up itself, or two nodes that each lack something of the
    other would wait for each other.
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
        table: MemberList,
        dials: DialScheduler,
        reconnector: Reconnector,
        replica: Replica,
        anti_entropy: AntiEntropy,
        read_legacy: Callable[[Link, PullCallback], None],
    ) -> None:
        """`read_legacy` fetches the state of the legacy node on a link."""
        self._context = context
        self._table = table
        self._dials = dials
        self._replica = replica
        self._state = replica.broadcaster.state
        self._anti_entropy = anti_entropy
        self._read_legacy = read_legacy
        self._bootstrap = Bootstrap(context, table, dials, reconnector)
        self._outcome = Outcome.SEARCHING
        """How far the search is, while that is the stage."""
        self._stage = Stage.COMPLETE
        self._since = 0.0
        """Monotonic seconds when this stage began, or when it last made progress."""
        self._was_complete = False
        self._sources: dict[LinkId, _Source] = {}
        """By link, since a peer may return without its disk."""
        self._fetching = False
        """Whether a pull or a fetch of ours is under way."""
        self._storing = False
        """Whether we have everything, and wait for the store."""

    def start(self, *, knows_members: bool) -> None:
        """Search, unless the store is complete or there is nowhere to search."""
        sync_status = self._context.sync_status
        if sync_status.complete:
            self._enter(Stage.COMPLETE)
        elif self._context.config.bootstrap or (knows_members and sync_status.contact is not None):
            self._enter(Stage.SEARCHING)
            self._search()
        else:
            self._found_cluster()

    @property
    def complete(self) -> bool:
        """Whether this node has the state of its cluster, as far as it knows."""
        return self._state.stage is Stage.COMPLETE

    @property
    def stale(self) -> str | None:
        """`provisional` or `behind`, unless this node has the state."""
        if self.complete:
            return None
        return "behind" if self._state.contact else "provisional"

    @property
    def unready(self) -> str | None:
        """The first word of the health reason that keeps this node from being ready, if any."""
        if self._stage is Stage.SEARCHING and self._outcome is Outcome.PROVISIONAL:
            return "provisional"
        if self._stage is Stage.SEARCHING and self._outcome is Outcome.REFUSED:
            return "refused"
        if self._context.catching_up:
            return "catching-up"
        return "behind" if self._stage is Stage.FETCHING else None

    def _enter(self, stage: Stage) -> None:
        self._stage, self._since = stage, self._context.now.monotonic
        self._sources, self._storing = {}, False
        self._was_complete = self._was_complete or stage is Stage.COMPLETE
        self._announce()
        if stage is not Stage.SEARCHING:
            self._replica.resurrection.begin_contact()

    def _announce(self) -> None:
        """Publish the stage to clients and peers."""
        state, searching = self._state, self._stage is Stage.SEARCHING
        before = state.stage, state.waits
        if searching:
            self._context.catching_up = self._outcome is not Outcome.PROVISIONAL
        else:
            self._context.catching_up = self._stage is Stage.FETCHING and not self._is_stalled()
        state.waits = self._bootstrap.waits_for() if searching else ""
        if self._replica.quota.has_shortfall:
            state.stage = Stage.FETCHING
        elif self._stage is Stage.FETCHING and self._is_stalled():
            # Nobody should wait for our pull, but the cluster is there.
            state.stage, state.waits = Stage.SEARCHING, SILENT
        else:
            state.stage = self._stage
        if (state.stage, state.waits) != before:
            self._send_root_to_peers()

    def _send_root_to_peers(self) -> None:
        for link in self._context.links.native():
            self._anti_entropy.broadcaster.send_exchange(link, RootExchange(self._state.root))

    def _is_stalled(self) -> bool:
        return self._context.now.monotonic - self._since >= CATCH_UP_TIMEOUT

    # Searching

    def _search(self) -> None:
        """Take the next step of the search, however long the ticks are."""
        if self._stage is not Stage.SEARCHING:
            return
        if self._context.links.legacy():
            self._enter(Stage.FETCHING)
            self._fetch()
            return
        self._outcome = self._bootstrap.step()
        if self._outcome is Outcome.FOUND:
            self._found_cluster()
        else:
            self._announce()
            self._context.set_timer("search", STEP, self._search)

    def _found_cluster(self) -> None:
        self._context.remember(complete=True)
        self._enter(Stage.COMPLETE)

    # What peers have

    def on_peer_root(self, link: Link, theirs: Root) -> None:
        """Handle the root of a peer's data."""
        resurrection = self._replica.resurrection
        if resurrection.met(theirs):
            # Before we forward any of this peer's entries.
            self._send_root_to_peers()
        if resurrection.missed(theirs):
            self._begin()
        if theirs.stage is not Stage.COMPLETE:
            return
        sync = link.sync("data")
        if sync.agreed:
            self._replica.tombstones.on_peer_root(theirs.floor)
        met, sync.was_complete = not sync.was_complete, True
        if theirs.equals(self._state.root):
            self._replica.quota.clear_shortfall()
        if self._stage is Stage.SEARCHING:
            self._enter(Stage.FETCHING)
        elif met and self.complete and self._is_far_behind(theirs):
            self._begin()
        if self._stage is Stage.FETCHING and (
            resurrection.is_vouched_by(theirs) or not resurrection.checking
        ):
            self._sources.setdefault(link.id, _Source(0)).entries = theirs.n
            self._fetch()

    def compared(self, link: Link, theirs: Root, at: int) -> None:
        """Note that we have all that a peer had at that time, and that it has our deletes."""
        if theirs.stage is Stage.COMPLETE:
            link.sync("data").agreed = True
            self._replica.resurrection.compared(theirs, at)
            self._replica.tombstones.on_peer_root(theirs.floor)

    def _is_far_behind(self, theirs: Root) -> bool:
        """Whether this store is young, and lacks most of what a peer has."""
        return self._replica.resurrection.together < ESTABLISHED and theirs.n > 2 * len(self._state)

    def _begin(self) -> None:
        self._context.remember(complete=False)
        self._enter(Stage.FETCHING)

    # Fetching

    def _fetch(self) -> None:
        """Fetch from the next source, or end if none has more for us."""
        if self._stage is not Stage.FETCHING or self._fetching or self._storing:
            return
        if self._replica.quota.has_shortfall:
            return
        links = self._responsive_links()
        if native := [link for link in links if link.native and link.id in self._sources]:
            self._pull(native)
        elif not self._replica.resurrection.checking:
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
        # Stay with a source once we have pulled from it: under writes, each is the fullest in turn.
        link, source = max(wanted, key=lambda it: (-it[1].failures, it[1].pulls, it[1].entries))
        self._fetching = True
        self._anti_entropy.pull_from(link, partial(self._fetched, link, source))

    def _read(self, links: list[Link]) -> None:
        """Read every legacy node that we know of, since each may have keys of its own."""
        sources = [(link, self._sources.setdefault(link.id, _Source(0))) for link in links]
        before = self._context.now.monotonic - _LEGACY_RETRY
        due = [(link, it) for link, it in sources if not it.pulls and it.failed_at <= before]
        if due:
            self._fetching = True
            self._read_legacy(due[0][0], partial(self._fetched, *due[0]))
            return
        read = [it.pulls > 0 for _, it in sources]
        # One that stays unreadable keeps its health reason, and is read in turns like the others.
        if any(read) and (self._is_stalled() or (all(read) and not self._dials.untried())):
            self._end()

    def _fetched(self, link: Link, source: _Source, complete: bool) -> None:
        self._fetching = False
        if complete and not self._replica.quota.has_shortfall:
            source.pulls += 1
            self._since = self._context.now.monotonic
            self._fetch()
            return
        # A pull on a slow link may run out of time although it makes progress.
        source.failures += link.sync("data").gained_at <= source.failed_at
        source.failed_at = self._context.now.monotonic

    def _end(self) -> None:
        self._storing = True
        self._replica.resurrection.checked()
        self._context.remember(complete=True)

    def stored(self, sync_status: SyncStatus) -> None:
        """Note that a `SyncStatus` is durable, and with it all entries that came before."""
        if self._storing and sync_status == self._context.sync_status:
            self._enter(Stage.COMPLETE)

    def tick(self) -> None:
        """Retry a failed fetch, and update the contact. Called once a second."""
        context = self._context
        if self._stage is Stage.FETCHING:
            links = [link for link in context.links if link.id in self._sources]
            self._sources = {link.id: self._sources[link.id] for link in links}
            self._since = max([self._since, *(link.sync("data").gained_at for link in links)])
            waited = context.now.monotonic - self._since
            over = waited >= max(CATCH_UP_TIMEOUT, context.config.found_after)
            if over and self._was_complete and not self._replica.resurrection.checking:
                # All nodes may have waited for one unknown peer, and none could complete the
                # others.
                self._found_cluster()
            self._fetch()
        self._announce()
        expects_others = bool(self._table.silent() or self._dials.failing_bootstrap())
        self._replica.resurrection.tick(in_touch=self._is_in_touch(), expects_others=expects_others)

    def _is_in_touch(self) -> bool:
        """Whether a complete peer is responsive."""
        for link in self._responsive_links():
            root = link.sync("data").root
            if not link.native or (root is not None and root.stage is Stage.COMPLETE):
                return True
        return False

    def reasons(self) -> Iterator[str]:
        """The health reason of a node that has not caught up."""
        if self._stage is Stage.SEARCHING:
            yield from self._bootstrap.reasons(self._outcome)
        if self._stage is not Stage.FETCHING:
            return
        most = max((source.entries for source in self._sources.values()), default=0)
        held = len(self._state)
        has = f"{held} of {max(most, held)} entries" if most else f"{held} entries"
        if not self._context.catching_up:
            yield f"behind: this node cannot finish catching up, and serves the {has} that it has"
        else:
            yield f"catching-up: this node has {has}"
