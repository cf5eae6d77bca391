"""Reconnection: redials a member whose link broke, and suspects it if the dial fails.

Theory of operation. When the last link to a member breaks, we redial at once. A dial that fails is
evidence that the member failed. `Overlay` ensures that every member is dialed now and then, even
if we want no link to it.
"""

from collections.abc import Iterator

from gossip.core.context import MOST_PATIENCE, CloseCode, Context
from gossip.core.effects import NoticeKind
from gossip.core.events import DialFailed
from gossip.core.health import Problem
from gossip.core.links import SETTLED, Link
from gossip.core.members.dial_scheduler import MAX_BACKOFF, OURSELVES, DialScheduler, backoff
from gossip.core.members.member import Member, Observation, Status
from gossip.core.members.member_table import MemberTable
from gossip.core.members.overlay import UNREACHABLE_INTERVAL

REDIAL_JITTER = 0.05
"""Seconds over which redials are spread. The spread doubles whenever a new link breaks early."""
RECONNECT_TIMEOUT = 6.0
"""Seconds that a member which nobody can dial has to reconnect: its first try may take five."""
START_TIMEOUT = 2.0
"""Seconds after a start for which a node waits for its first dials."""
_START_POLL_INTERVAL = 0.025
"""Seconds between two checks whether the first dials have finished."""
_DIALS_PER_TIMEOUT = 15
"""The longest pause between two dials is this fraction of a fixed suspicion timeout. With a timeout
of 30 seconds, a failed member is dialed about once a second."""
_GOING_AWAY = 1001
_REFUSALS = (CloseCode.NOT_ADMITTED, CloseCode.OWN_ID)
_SIGNS_OF_LIFE = (CloseCode.TOO_MANY, CloseCode.ENOUGH, CloseCode.NOT_ADMITTED)
"""Only a node that runs closes with these."""
CLOSE_REASONS = {
    None: "the connection broke before a join",
    CloseCode.SILENT: "it accepts connections, but does not join",
    CloseCode.OWN_ID: "it has this node's id",
    CloseCode.TOO_MANY: "it has too many connections, or our proof came too late",
    CloseCode.NOT_ADMITTED: "it does not let this node in; its log says why",
    CloseCode.ELSEWHERE: "another node answers there, and is dialed at its own address",
    1013: "it is not ready",
    4013: "it is not ready",
}
"""What a close code means on a link that we dialed and that closed before a `join`."""


class Reconnector:
    """Redials members, and suspects those that cannot be reached."""

    def __init__(self, context: Context, table: MemberTable, dials: DialScheduler) -> None:
        self._context = context
        self._config = context.config
        self._links = context.links
        self._table = table
        self._dials = dials
        self.starting = False
        """Whether the first dials are under way, so that the list of members may be short."""

    # The start

    def start(self) -> None:
        """Wait for the first dials. Call it after `DialScheduler.start`."""
        self._poll_start(self._context.now.monotonic + START_TIMEOUT)

    def _poll_start(self, deadline: float) -> None:
        settled = not self._dials.untried() and self.knows_members()
        self.starting = not settled and self._context.now.monotonic < deadline
        if self.starting:
            self._context.set_timer(
                "start", _START_POLL_INTERVAL, lambda: self._poll_start(deadline)
            )

    def knows_members(self) -> bool:
        """Whether we have as many rows as each peer, and in a full mesh a link to every member."""
        roots = (link.sync("members").root for link in self._links.native())
        most = max((root.n for root in roots if root is not None), default=0)
        table = self._table
        return len(table.broadcaster.state) >= most and (table.sparse or table.linked_to_all())

    # Failed dials

    def failed(self, event: DialFailed) -> None:
        """Handle a dial that failed."""
        self._context.stats.dials_failed += 1
        self._dials.ended(event.url)
        cause = event.detail or ("connection refused" if event.refused else "no answer")
        self._dials.failed(event.url, cause)
        self._suspect_at(event.url, cause, refused=event.refused, proven=event.refused)
        self._dials.dial_due()

    def _suspect_at(
        self, url: str, why: str, *, but: str = "", refused: bool = True, proven: bool = False
    ) -> None:
        """Suspect the members that have this address, unless we have a link to them.

        `but`: the id of the node that answered there, which is not suspected. If several nodes
        share an address, each of the others refutes the suspicion once. `proven`: see
        `MemberTable.suspect`. A connection that closes before a `join` proves nothing: a proxy or a
        web process also closes it if the node is only paused.
        """
        for member in self._table.at(url):
            node_id = member.record.node_id
            if node_id == but or self._links.linked(node_id):
                continue
            member.failures += 1
            if member.record.native:
                # Record the failure even if another node suspects the member before we do. Its
                # refutation then tells us that it is alive but unreachable from here, and we don't
                # accuse it again.
                member.observe(Observation.ACCUSATION)
            # Perhaps only our packet was lost, or we were too slow to take the response.
            stalled = self._context.now.monotonic - self._context.stalled_at < RECONNECT_TIMEOUT
            if not refused and member.failures < (MOST_PATIENCE if stalled else 2):
                self._dials.again(node_id, 0.0)
                continue
            if not self._is_between_keys(member):
                self._table.suspect(member, why, proven=proven, maybe_partitioned=not proven)
            if member.pending_suspicion or member.status not in (Status.ACTIVE, Status.LOST):
                self._dials.again(node_id, self._redial_delay(member))

    def _redial_delay(self, member: Member) -> float:
        """Return a random delay, in seconds, before the next dial to a member that is silent."""
        config, longest = self._config, self._config.dial_backoff_max
        if member.pending_suspicion:
            # The pause between two dials counts towards the member's silence, so it must be short
            # compared with the suspicion timeout.
            share = config.suspicion_timeout / _DIALS_PER_TIMEOUT
            longest = min(longest, max(config.dial_backoff, share))
        return self._context.rng.uniform(0, backoff(config.dial_backoff, member.failures, longest))

    def _is_between_keys(self, member: Member) -> bool:
        """Whether we share no cluster key with a member, but a third one shares one with both.

        That happens during a key rotation. The third member can tell whether the member is alive,
        so we do not suspect it. Otherwise an expelled node would accuse every node that has only
        the new key, and the nodes that still have both keys would hear the accusation.
        """
        rules, theirs = self._context.rules, set(member.record.cluster_keys)
        if not theirs or rules.accepted(member.record.cluster_keys):
            return False
        return any(
            rules.accepted(keys) and not theirs.isdisjoint(keys)
            for other in self._table.active()
            if (keys := other.record.cluster_keys)
        )

    # Links

    def opened(self, link: Link) -> None:
        """Note that a dial led to a connection."""
        if link.dialed is not None:
            link.anew = self._dials.ended(link.dialed)

    def on_self_dial(self, link: Link, join_id: str) -> None:
        """Close an accepted link on which our own `join` came back: this node dialed itself."""
        for other in self._links:
            if other.join_id == join_id and other.peer is None:
                self._links.identify(other, self._config.node_id)
        self._context.close(link, CloseCode.OWN_ID, "own id")

    def follow_redirect(self, link: Link, url: str, node_id: str) -> None:
        """Dial a node at its own URL, since we reached it at another address that we dialed.

        A node that we reached through a redirect may not redirect us again: that could loop.
        """
        source = link.dialed or ""
        if not (self._links.linked(node_id) or self._dials.is_hint(source)):
            self._dials.follow_redirect(source, url, node_id, loopback=link.loopback)
        self._context.close(link, CloseCode.ELSEWHERE, "dialed elsewhere")

    def joined(self, link: Link, node_id: str) -> None:
        """Note that a peer joined on this link."""
        if link.dialed is not None:
            self._dials.joined(link.dialed, node_id)
            why = "another node answers at its address"
            self._suspect_at(link.dialed, why, but=node_id, proven=True)

    def on_idle_timeout(self, link: Link) -> None:
        """Note that we closed a link for its silence.

        If the operator set the timeout, the member has until the next tick for a new link. Dials
        that time out would add ten seconds, and no probe finds a legacy node sooner.
        """
        member = self._table.get(link.peer or "")
        if self._config.suspicion_timeout_is_set and link.joined and member is not None:
            member.postpone_suspicion(member.pending_suspicion or "it is silent")
            self._table.index(member.record.node_id)

    def closed(self, link: Link, code: int | None) -> None:
        """Handle a link that is gone: redial the peer at once if it has no other.

        `code`: the close code of the other end, even if it only echoed ours.
        """
        # Prefer the code that we sent: some peers respond with a different one.
        code = code if link.closed_with is None else link.closed_with
        if link.dialed is not None and not link.joined:
            self._closed_before_join(link, link.dialed, code)
        if link.peer is None or self._links.linked(link.peer):
            return
        member = self._table.get(link.peer)
        if member is None:
            return
        self._table.unlinked(member)
        if code == CloseCode.ENOUGH:
            member.failures = 0
            member.mark_alive(self._context.now.monotonic)
            return
        soon = self._context.now.monotonic - link.opened < SETTLED
        member.failures = member.failures + 1 if soon else 0
        spread = backoff(REDIAL_JITTER, member.failures, self._config.dial_backoff_max)
        wait = self._context.rng.uniform(0, spread)
        if member.record.left is not None and not member.record.native:
            # It may still listen, and a new link would keep its process from ending.
            wait += RECONNECT_TIMEOUT
        self._dials.lost(link.peer, wait)
        if member.record.left is None or not member.record.native:
            # A legacy node that left may return as a native one. If it then knows only legacy
            # nodes, we have no other way to learn of it.
            self._dials.again(link.peer, wait if member.url else RECONNECT_TIMEOUT)

    def _closed_before_join(self, link: Link, url: str, code: int | None) -> None:
        if link.peer == self._config.node_id:
            self._on_own_url(url)
            return
        if code == CloseCode.OWN_ID:
            self._table.own.on_id_conflict(url)
        why = CLOSE_REASONS.get(code, f"it closed with {code} before a join")
        if code == link.closed_with == CloseCode.NOT_ADMITTED:
            why = "it proved nothing that this node accepts"
        if code in _REFUSALS:
            self._dials.refused[url] = why
        self._dials.failed(url, why, reported=code in (CloseCode.OWN_ID, CloseCode.ELSEWHERE))
        if link.closed_with is not None or code not in _SIGNS_OF_LIFE:
            # A node that stops says goodbye on all links, even before a `join`.
            leaves = code in (CloseCode.GOODBYE, _GOING_AWAY)
            self._suspect_at(url, why, refused=not leaves)
        elif code == CloseCode.NOT_ADMITTED:
            self._on_not_admitted(url)

    def _on_own_url(self, url: str) -> None:
        """Note that this URL leads to this node itself."""
        if url not in self._dials.own_urls:
            self._context.notice(NoticeKind.OWN_URL, url, OURSELVES)
        self._dials.led_back(url)
        # Other nodes may be behind this name too. While we are alone, finding them is urgent.
        if self._table.active():
            self._dials.joined(url, self._config.node_id)
        else:
            self._dials.failed(url, OURSELVES, reported=True)

    def _on_not_admitted(self, url: str) -> None:
        """Dial the members at this address less and less often, since they do not admit us."""
        for member in self._table.at(url):
            if not member.responsive:
                member.observe(Observation.REFUSAL)
                member.failures += 1
                self._table.index(member.record.node_id)
                wait = backoff(UNREACHABLE_INTERVAL, member.failures, MAX_BACKOFF)
                self._dials.again(member.record.node_id, self._context.rng.uniform(0.5, 1) * wait)

    # Health

    def reasons(self) -> Iterator[str]:
        """Health reasons about our links to the other members."""
        silent = self._dials.failing_bootstrap()
        urls = sorted({each.url for each in self._table.unreachable() if each.url})
        if silent and not self._links.best():
            named = ", ".join(f"{url} ({cause})" for url, cause in silent[:3])
            yield Problem.BOOTSTRAP.reason(f"nobody to join at {named}")
        elif urls:
            yield Problem.UNREACHABLE.reason(f"{', '.join(urls[:3])}: members that others see")
        if (address := self._table.own.conflicting_address) is not None:
            yield Problem.IDENTITY.reason(f"another node uses this node's id, at {address}")
