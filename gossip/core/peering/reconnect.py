"""Reconnects to a member whose connection broke, and suspects the member if that fails.

When the last connection to a member breaks, we reconnect after a short random delay. A failed
attempt is evidence that the member has failed. `Overlay` also connects to random members from time
to time, so that members without a connection to us are checked too.

We suspect the member after one connection attempt is refused, or after two attempts go unanswered.
We also suspect it if a different node now responds at its address. If other nodes then forward a
refutation, the member is alive but unreachable from here (see `witnesses`).
"""

from collections.abc import Iterator

from gossip.core.health import Problem
from gossip.core.helpers.abbreviation import abbreviate
from gossip.core.machine.context import MAX_TIMEOUT_FACTOR, CloseCode, Context
from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import DialFailed
from gossip.core.machine.links import SETTLED_AGE, Link
from gossip.core.members.addresses import normalize_node_url
from gossip.core.peering import dial_failures
from gossip.core.peering.dial_failures import CLOSE_REASONS, OURSELVES, UNPROVEN, explain_failure
from gossip.core.peering.dial_scheduler import MAX_BACKOFF, DialScheduler, backoff
from gossip.core.peering.overlay import UNREACHABLE_INTERVAL
from gossip.core.roster.member import Member, Observation, Status
from gossip.core.verdicts.member_table import MemberTable

REDIAL_JITTER = 0.05
"""The maximum random delay before reconnecting, in seconds.

The maximum doubles for each consecutive connection that breaks within `SETTLED_AGE` seconds, up to
`dial_backoff_max`.
"""
RECONNECT_TIMEOUT = 6.0
"""How many seconds a member without a public URL has to reconnect before we suspect it.

This is a little longer than the five-second timeout of a connection attempt.
"""
START_TIMEOUT = 2.0
"""The maximum number of seconds that a starting node waits for its first connection attempts."""
_START_POLL_INTERVAL = 0.025
"""How often, in seconds, a starting node checks if its first connection attempts have finished."""
_DIALS_PER_TIMEOUT = 15
"""Sets how often we try to reconnect to a silent member before `suspicion_timeout` expires.

The longest pause between attempts is the timeout divided by this number, kept between
`dial_backoff` and `dial_backoff_max`. A timeout of 30 seconds gives about one attempt per second.
"""
_GOING_AWAY = 1001
_REFUSALS = (CloseCode.NOT_ADMITTED, CloseCode.OWN_ID)
_SIGNS_OF_LIFE = (CloseCode.TOO_MANY, CloseCode.ENOUGH, CloseCode.NOT_ADMITTED)
"""The close codes with which a live node turns us away. They are no reason to suspect it."""


class Reconnector:
    """Redials members, and suspects those that cannot be reached."""

    def __init__(self, context: Context, table: MemberTable, dials: DialScheduler) -> None:
        self._context = context
        self._config = context.config
        self._links = context.links
        self._table = table
        self._dials = dials
        self.starting = False
        """Whether the first connection attempts are still running, so the member list may be
        incomplete."""

    # Startup

    def start(self) -> None:
        """Keep `starting` True during the first connection attempts, for at most `START_TIMEOUT`.

        Call this after `DialScheduler.start`.
        """
        self._poll_start(self._context.now.monotonic + START_TIMEOUT)

    def _poll_start(self, deadline: float) -> None:
        settled = not self._dials.untried() and self.knows_members()
        self.starting = not settled and self._context.now.monotonic < deadline
        if self.starting:
            self._context.set_timer(
                "start", _START_POLL_INTERVAL, lambda: self._poll_start(deadline)
            )

    def knows_members(self) -> bool:
        """Return True if our member list appears to be complete.

        We must have at least as many rows as each peer and, in a full mesh, a connection to every
        active member.
        """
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
        """Suspect or retry the unconnected members at a URL, after failing to reach them there.

        `but` is the ID of a node to skip, because it did answer at the URL. Other live nodes that
        share the URL, for example behind a load balancer, have to refute our suspicion.

        `proven` means that the member's process is known to be gone (see `MemberTable.suspect`). A
        connection that closes before a `join` doesn't prove this, because a proxy or a web process
        also closes it if the node is only paused.
        """
        for member in self._table.at(url):
            node_id = member.record.node_id
            if node_id == but or self._links.linked(node_id):
                continue
            member.failures += 1
            if member.record.native:
                # Record our failure to connect now, in case another node suspects the member before
                # we do. If the member refutes that suspicion, we then know that it is alive but
                # unreachable from here, and don't suspect it again for the same reason.
                member.observe(Observation.ACCUSATION)
            # Unless the connection was refused, retry before suspecting the member, because a
            # packet may have been lost. Allow more retries if our own process recently stalled,
            # because we may have missed the response.
            stalled = self._context.now.monotonic - self._context.stalled_at < RECONNECT_TIMEOUT
            if not refused and member.failures < (MAX_TIMEOUT_FACTOR if stalled else 2):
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
            # `suspicion_timeout` keeps running while we wait to reconnect, so keep the delay short
            # compared with that timeout.
            share = config.suspicion_timeout / _DIALS_PER_TIMEOUT
            longest = min(longest, max(config.dial_backoff, share))
        return self._context.rng.uniform(0, backoff(config.dial_backoff, member.failures, longest))

    def _is_between_keys(self, member: Member) -> bool:
        """Return True if we share no cluster key with a member, but a third node bridges the gap.

        This happens during a key rotation, when the third node has both the old and the new key. It
        can tell whether the member is alive, so we don't suspect the member. Otherwise, a node that
        was left with only the old key would suspect every node that has only the new one, and send
        those suspicions to the nodes with both keys.
        """
        rules, theirs = self._context.rules, set(member.record.cluster_keys)
        if not theirs or rules.accepted(member.record.cluster_keys):
            return False
        return any(
            rules.accepted(keys) and not theirs.isdisjoint(keys)
            for other in self._table.active()
            if (keys := other.record.cluster_keys)
        )

    # Connection events

    def opened(self, link: Link, only_address: str | None) -> None:
        """Mark the connection attempt as finished, if this is an outgoing connection."""
        if link.dialed is not None:
            link.anew = self._dials.ended(link.dialed)
            self._dials.resolved(link.dialed, only_address)

    def on_self_dial(self, link: Link, join_id: str) -> None:
        """Close an incoming connection that carried our own `join`: we connected to ourselves."""
        for other in self._links:
            if other.join_id == join_id and other.peer is None:
                self._links.identify(other, self._config.node_id)
        self._context.close(link, CloseCode.OWN_ID, "own id")

    def follow_redirect(self, link: Link, url: str, node_id: str) -> None:
        """Reconnect to a node at its public URL, after reaching it at a different address.

        Ignore the redirect if we are already connected to the node. Also ignore it if we know the
        address that we dialed only from a peer or from another redirect, which prevents loops.
        """
        source = link.dialed or ""
        if not (self._links.linked(node_id) or self._dials.is_hint(source)):
            self._dials.follow_redirect(source, url, node_id, loopback=link.loopback)
        self._context.close(link, CloseCode.ELSEWHERE, "dialed elsewhere")

    def joined(self, link: Link, node_id: str) -> None:
        """Handle a peer's `join`.

        If we opened the connection, we now know which node answers at that URL. Suspect any other
        members that advertise the same URL and aren't connected to us.
        """
        if link.dialed is not None:
            self._dials.joined(link.dialed, node_id)
            why = "another node answers at its address"
            self._suspect_at(link.dialed, why, but=node_id, proven=True)

    def on_idle_timeout(self, link: Link) -> None:
        """Handle a connection that we closed because it was silent for too long.

        If the operator set `suspicion_timeout`, suspect the member once that timeout has expired,
        unless it has reconnected. Waiting for connection attempts to time out would add ten
        seconds, and legacy nodes can't be probed to detect the failure sooner.
        """
        member = self._table.get(link.peer or "")
        if self._config.suspicion_timeout_is_set and link.joined and member is not None:
            member.postpone_suspicion(member.pending_suspicion or "it is silent")
            self._table.index(member.record.node_id)

    def closed(self, link: Link, code: int | None) -> None:
        """Handle a closed connection, and try to reconnect if it was the last one to a member.

        Don't reconnect if either node closed the connection because it had enough others
        (`ENOUGH`). If a non-legacy node has left the cluster, retry only its bootstrap URL, if any.

        `code` is the close code that the peer sent, which may be an echo of ours.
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
        soon = self._context.now.monotonic - link.opened < SETTLED_AGE
        member.failures = member.failures + 1 if soon else 0
        spread = backoff(REDIAL_JITTER, member.failures, self._config.dial_backoff_max)
        wait = self._context.rng.uniform(0, spread)
        if member.record.left is not None and not member.record.native:
            # A legacy node that is leaving may still be listening. Wait before reconnecting,
            # because a new connection would keep its process from exiting.
            wait += RECONNECT_TIMEOUT
        self._dials.lost(link.peer, wait)
        if member.record.left is None or not member.record.native:
            # Reconnect even to a legacy node that left, because it may come back upgraded to
            # gossipnode. If it then knows only legacy nodes, we have no other way to discover it.
            self._dials.again(link.peer, wait if member.url else RECONNECT_TIMEOUT)

    def _closed_before_join(self, link: Link, url: str, code: int | None) -> None:
        if link.peer == self._config.node_id:
            self._on_own_url(url)
            return
        if code == CloseCode.OWN_ID:
            self._table.own.on_id_conflict(url)
        why = CLOSE_REASONS.get(code, f"it closed with {code} before a join")
        if code == link.closed_with == CloseCode.NOT_ADMITTED:
            why = UNPROVEN
        if code in _REFUSALS:
            self._dials.refused[url] = why
        self._dials.failed(url, why, reported=code in (CloseCode.OWN_ID, CloseCode.ELSEWHERE))
        if link.closed_with is not None or code not in _SIGNS_OF_LIFE:
            # A node that is shutting down sends one of these close codes, even before a `join`.
            # Don't count that as a refused connection, which would skip the retry that normally
            # precedes a suspicion.
            leaves = code in (CloseCode.GOODBYE, _GOING_AWAY)
            self._suspect_at(url, why, refused=not leaves)
        elif code == CloseCode.NOT_ADMITTED:
            self._on_not_admitted(url)

    def _on_own_url(self, url: str) -> None:
        """Handle a URL that turned out to lead back to this node."""
        own = self._config.gossip_endpoint
        is_own_name = own is not None and self._dials.stands_for(url) == normalize_node_url(own)
        # A cluster's first node connects to its own public URL on purpose (see `checks_own_url`).
        if url not in self._dials.own_urls and url != own and not is_own_name:
            self._context.notice(NoticeKind.OWN_URL, url, explain_failure(url, OURSELVES))
        self._dials.back_off_from_self(url)
        # A shared URL may also lead to other nodes, as with a load balancer. If we know no active
        # members, record the attempt as failed, so that the URL is retried soon.
        if is_own_name or self._table.active():
            self._dials.joined(url, self._config.node_id)
        else:
            self._dials.failed(url, OURSELVES, reported=True)

    def _on_not_admitted(self, url: str) -> None:
        """Back off from the members at this URL, because they refuse to admit this node."""
        for member in self._table.at(url):
            if not member.responsive:
                member.observe(Observation.REFUSAL)
                member.failures += 1
                self._table.index(member.record.node_id)
                wait = backoff(UNREACHABLE_INTERVAL, member.failures, MAX_BACKOFF)
                self._dials.again(member.record.node_id, self._context.rng.uniform(0.5, 1) * wait)

    # Health

    def reasons(self) -> Iterator[str]:
        """Yield health warnings about bootstrap peers, unreachable members and duplicate IDs."""
        silent = self._dials.failing_bootstrap()
        urls = sorted({each.url for each in self._table.unreachable() if each.url})
        if silent and not self._links.best():
            yield Problem.BOOTSTRAP.reason(
                dial_failures.summarize([target.explanations[-1] for _, target in silent])
            )
        elif urls:
            yield Problem.UNREACHABLE.reason(
                f"This node can't connect to {abbreviate(urls, str)}, although other nodes can."
                " Check that no firewall blocks the connection."
            )
        if (address := self._table.own.conflicting_address) is not None:
            yield Problem.IDENTITY.reason(self._table.own.explain_conflict(address))
