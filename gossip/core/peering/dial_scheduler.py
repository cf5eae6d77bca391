"""Schedules outgoing connection attempts (dials), with backoff and one at a time per URL.

A member is normally dialed at the address in its latest record. Other scheduled addresses are each
a `DialTarget`, whose source determines how long we keep trying:

- A bootstrap URL is kept forever, retried after a failure, and rechecked occasionally otherwise.
  Its host name may resolve to many nodes, or lead to the other half of a cluster that has been
  partitioned for days.
- Any other target is dropped as soon as a node joins at that address.
- An address that we only learned from a peer is dropped after one failure.
- An address that was stored before a restart is dropped after a few failures, or once this node has
  a stable connection. Its member is listed as lost, and `Overlay` continues to dial lost members.
- An overdue member (see `missing`) isn't listed, so `Overlay` doesn't dial it. This module dials
  its address until the member is forgotten.
- A new node dials its own URL if that is its only bootstrap URL. It tries once, unless another node
  answers there and one of the two rejects the other.

Nodes never connect to link-local, multicast or cloud metadata addresses. They connect to a loopback
address only if the operator supplied it, or if they learned it from a peer that is itself on a
loopback address.
"""

from enum import IntEnum
from math import inf

import msgspec

from gossip.core.helpers.bounded import BoundedDict
from gossip.core.machine.context import CloseCode, Context
from gossip.core.machine.effects import Dial, ForgetPeer, Notice, NoticeKind
from gossip.core.machine.links import SETTLED_AGE
from gossip.core.members import addresses
from gossip.core.members.record import PeerRecord
from gossip.core.peering.dial_failures import (
    ABSENT,
    CLOSE_REASONS,
    OURSELVES,
    UNPROVEN,
    URL_TAKEN,
    explain_failure,
)
from gossip.core.peering.redirects import Redirects
from gossip.core.roster.member import Member
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.verdicts.timeouts import MIN_SEARCH_TIME

MAX_BACKOFF = 300.0
"""The longest exponential backoff for an address, in seconds, whatever the cluster size."""
_MAX_CAUSES = 8
"""How many distinct failure causes to remember per URL, so that each is logged only once."""
_LEAVING_TRIES = 2
"""How many failures after a peer has left are attributed to its shutdown, whatever their cause."""
_STORED_TRIES = 5
"""How many times to try an address that was stored before a restart. The retries take a few
seconds, which lets nodes that start at the same time find each other."""
_MAX_URLS = 100
"""The most URLs that each of `own_urls` and `refused` holds."""


class AddressSource(IntEnum):
    """Where we learned an address. If there are several sources, the greatest value applies."""

    HINT = 1
    """A peer told us about the address, or it is our own URL (see `checks_own_url`)."""
    STORED = 2
    """This node stored the address of a member before it restarted."""
    OVERDUE = 3
    """The stored address of a member that has been lost for so long that we will soon forget it."""
    BOOTSTRAP = 4


class DialTarget(msgspec.Struct, kw_only=True):
    """The schedule and the results of the connection attempts to one URL."""

    kind: AddressSource
    due: float
    """When the next attempt is due, in monotonic seconds. Starting an attempt sets it to `inf`."""
    loopback: bool
    """Whether we may connect to this URL even if it is a loopback address."""
    node_id: str | None
    """The ID of the node that joined at this URL, or that we expect to find there."""
    address: str | None = None
    """The only IP address of the URL's host, or None until a connection has opened.

    This becomes "" for good once the host has had several addresses, together or in turn. DNS may
    omit a node that is down, or return one node's address at a time.
    """
    failures: int = 0
    cause: str = ""
    """Why the last attempt failed."""
    explanations: list[str] = []
    """The distinct explanations of the failures, with the most recent last."""
    left: bool = False
    """Whether the node that joined here has left. This outlasts its row in the member table."""
    visits: int = 0
    """How many times we have joined a node at this URL, or found that we were still connected to
    it, since this node caught up on the data.

    Each success lengthens the delay before we connect again. `lost` and `redial_bootstrap` reset
    the count.
    """


def backoff(first: float, failures: int, longest: float) -> float:
    """Return the exponential backoff delay, in seconds, after this number of failures."""
    return min(first * 2.0 ** min(failures, 16), longest)


class DialScheduler:
    """Tracks the connection attempts that are in progress, and schedules future ones."""

    def __init__(self, context: Context, table: MemberTable) -> None:
        self._context = context
        self._config = context.config
        self._links = context.links
        self._table = table
        self.own_urls = BoundedDict[str, tuple[int, float]](_MAX_URLS)
        """The URLs that led back to this node. Each value is the number of times that this
        happened, and the monotonic time until which we won't dial the URL for a member or add it
        from a peer list."""
        self.refused = BoundedDict[str, str](_MAX_URLS)
        """The URLs at which either node refused the other, with the reason. A URL is removed when a
        node joins there."""
        self.redirects = Redirects(context)
        self._in_flight: dict[str, bool] = {}
        """The URLs being dialed. The value is True if the new connection will replace existing
        ones."""
        self._members: dict[str, float] = {}
        """The members to redial, by id, with the due time in monotonic seconds. A member without a
        dialable address is suspected at that time instead."""
        self._targets: dict[str, DialTarget] = {}
        self._booked: dict[AddressSource, float] = {}
        """Limits the rate of connection attempts, separately for each address source.

        Each attempt reserves a time slot. The value is the monotonic time of the last slot.
        """
        self._overdue: list[str] = []
        """The IDs of stored members that have been lost for so long that we will soon forget
        them."""
        self._forget_at = inf
        """The monotonic time from which we may forget the members in `_overdue`."""

    def __len__(self) -> int:
        """Count the attempts in progress, including connections that still await a `join`."""
        return len(self._in_flight.keys() | self._joining())

    def _joining(self) -> set[str]:
        """Return the URLs that accepted our connection but haven't sent a `join` yet.

        A node that is slow to join is overloaded, and more connections would slow it down further.
        """
        return {link.dialed for link in self._links if link.dialed and not link.joined}

    # Connecting immediately

    def dial(self, url: str, *, loopback: bool, anew: bool = False) -> None:
        """Connect to a URL. If `anew` is set, the new connection replaces existing ones."""
        if url not in self._in_flight:
            self._context.stats.dials += 1
            self._context.emit(Dial(url, loopback))
        self._in_flight[url] = anew or self._in_flight.get(url, False)

    def ended(self, url: str) -> bool:
        """Mark an attempt as finished, and return True if it replaces existing connections."""
        return self._in_flight.pop(url, False)

    def dial_member(self, member: Member) -> None:
        """Connect to a member. The caller must have checked `may_dial` first."""
        self.dial(member.url or "", loopback=member.loopback)

    def may_dial(self, member: Member) -> bool:
        """Return True if a member has a usable URL, and no connection or pending attempt."""
        url = member.url
        return (
            url is not None
            and url not in self._in_flight
            and not self._is_paused(url)
            and member.record.node_id not in self._members
            and not self._links.known(member.record.node_id)
            and url not in self._joining()
        )

    def _is_paused(self, url: str) -> bool:
        return self._context.now.monotonic < self.own_urls.get(url, (0, -inf))[1]

    def back_off_from_self(self, url: str) -> None:
        """Back off from a URL that led back to this node. It may lead to a member later."""
        times, _ = self.own_urls.get(url, (0, -inf))
        wait = backoff(self._config.dial_backoff_max, times, MAX_BACKOFF)
        self.own_urls[url] = times + 1, self._context.now.monotonic + wait
        if url == self._config.gossip_endpoint:
            self.refused.pop(url, None)

    # Connecting later

    def again(self, node_id: str, wait: float) -> None:
        """Schedule a connection attempt to a member in `wait` seconds."""
        self._members[node_id] = self._context.now.monotonic + wait

    def dial_due(self) -> None:
        """Start the connection attempts that are due, and set a timer for the next one."""
        now = self._context.now.monotonic
        for url, target in list(self._targets.items()):
            if target.due > now:
                continue
            target.due = inf
            if target.node_id is not None and self._is_linked_at(url, target.node_id):
                self.joined(url, target.node_id)
            else:
                self.dial(url, loopback=target.loopback)
        for node_id, due in list(self._members.items()):
            member = self._table.get(node_id)
            if member is None or self._links.known(node_id):
                del self._members[node_id]
            elif due <= now:
                del self._members[node_id]
                if member.url is None:
                    # We can't connect to this member, and it hasn't reconnected in time. The cause
                    # could be a network partition instead of a crash.
                    self._table.suspect(member, "its connection broke", maybe_partitioned=True)
                elif self.may_dial(member):
                    self.dial_member(member)
        dues = [*(each.due for each in self._targets.values()), *self._members.values()]
        upcoming = min(dues, default=inf)
        if upcoming < inf:
            self._context.set_timer("dial", max(0.01, upcoming - now), self.dial_due)

    def _is_linked_at(self, url: str, node_id: str) -> bool:
        """Return True if we are connected to this node, and `url` is its own public address.

        If the node has a different public address, `url` may belong to a load balancer or a
        headless service, and lead to other nodes too.

        A silent connection doesn't count, because it stays open for some time after the network
        fails. The caller would record a successful join, and forget the URL's failures.
        """
        member = self._table.get(node_id)
        own = None if member is None else member.record.gossip_endpoint
        linked = own is not None and any(not link.silent for link in self._links.to(node_id))
        return linked and addresses.place(own or "") == addresses.place(url)

    # Addresses that don't come from the member table

    def start(self, peers: tuple[PeerRecord, ...]) -> None:
        """Connect to the bootstrap peers, and to the members stored before the restart."""
        for url in self._config.bootstrap:
            self._add(url, AddressSource.BOOTSTRAP, loopback=True)
        self._forget_at = self._context.now.monotonic + MIN_SEARCH_TIME
        for peer in sorted(peers, key=lambda peer: -peer.last_seen):
            kind = AddressSource.STORED
            if self._table.is_overdue(peer):
                kind = AddressSource.OVERDUE
                self._overdue.append(peer.node_id)
            if (endpoint := peer.gossip_endpoint) is not None:
                loopback = addresses.names_loopback(endpoint)
                self._add(endpoint, kind, peer.node_id, loopback=loopback)
        own, is_new = self._config.gossip_endpoint, not self._context.sync_status.complete
        if own and is_new and self._config.lists_only_itself and not addresses.names_loopback(own):
            self._add(own, AddressSource.HINT, loopback=True)
        self.dial_due()

    def checks_own_url(self) -> bool:
        """Return True while a new node is finding out who answers at its own public URL.

        A node whose only bootstrap URL is its own is normally the first node of a cluster. But its
        settings may have been copied from that node, and the URL then leads to an existing cluster.
        """
        return self.is_hint(self._config.gossip_endpoint or "")

    def hint(self, url: str, node_id: str, *, loopback: bool) -> None:
        """Schedule one attempt to connect to a legacy member, or to an address from a peer list."""
        if not self._is_paused(url) and url != self._config.gossip_endpoint:
            self._add(url, AddressSource.HINT, node_id, loopback=loopback)

    def follow_redirect(self, source: str, target: str, node_id: str, *, loopback: bool) -> None:
        """Dial `target`, the public URL to which the node at `source` has redirected us."""
        self.redirects.received(source, target, node_id)
        if self._is_paused(target) or target == self._config.gossip_endpoint:
            self._report_failed_redirect(target, OURSELVES)
        else:
            self._add(target, AddressSource.HINT, node_id, loopback=loopback)

    def expected_at(self, url: str) -> str:
        """Return the ID of the member that we last knew at this URL, or "" for a bootstrap URL."""
        target = self._targets.get(url)
        if target is not None and target.kind is AddressSource.BOOTSTRAP:
            return ""
        if records := [member.record for member in self._table.at(url)]:
            return max(records, key=lambda record: record.incarnation).node_id
        return (target and target.node_id) or ""

    def is_hint(self, url: str) -> bool:
        """Return True if this URL is scheduled as an address that a peer told us about."""
        return url in self._targets and self._targets[url].kind is AddressSource.HINT

    def _add(
        self, url: str, kind: AddressSource, node_id: str | None = None, *, loopback: bool
    ) -> None:
        """Schedule an address. Bootstrap URLs are due immediately, and others are rate-limited."""
        held = self._targets.get(url)
        if held is not None:
            held.kind = max(held.kind, kind)
            return
        due, config = self._context.now.monotonic, self._config
        if kind is AddressSource.HINT:
            hints = sum(known.kind is AddressSource.HINT for known in self._targets.values())
            if hints >= config.dial_queue:
                return
        if kind is not AddressSource.BOOTSTRAP:
            booked = max(self._booked.get(kind, due), due) + 1 / config.dial_rate
            self._booked[kind] = booked
            due = max(due, booked - config.dial_burst / config.dial_rate)
        self._targets[url] = DialTarget(kind=kind, due=due, node_id=node_id, loopback=loopback)

    def failed(self, url: str, cause: str, *, reported: bool = False) -> None:
        """Handle a failed attempt to join at a URL. A scheduled address is retried or dropped.

        Set `reported` if the caller has already logged the failure.
        """
        self._report_failed_redirect(url, cause)
        target = self._targets.get(url)
        if target is None:
            return
        exhausted = target.kind is AddressSource.STORED and target.failures + 1 >= _STORED_TRIES
        # A rejection at our own URL keeps us from starting a cluster, so retry until it ends.
        rejected = url == self._config.gossip_endpoint and url in self.refused
        if exhausted or (target.kind is AddressSource.HINT and not rejected):
            del self._targets[url]
            return
        config, context = self._config, self._context
        overdue = len(self._overdue) if target.kind is AddressSource.OVERDUE else 0
        # Other nodes may be retrying this URL too, so back off further in a larger cluster.
        #
        # Don't do so while this node is still searching for a cluster. A bootstrap peer that we
        # haven't reached delays the start of a new cluster.
        sharing = 1 if context.phase.searching else max(1, len(self._table.active()) + overdue)
        longest = min(config.dial_backoff_max * sharing, MAX_BACKOFF)
        wait = backoff(config.dial_backoff, target.failures, longest)
        target.failures += 1
        target.due = context.now.monotonic + context.rng.uniform(0, wait)
        self._record_cause(url, cause, reported=reported)

    def _report_failed_redirect(self, url: str, cause: str) -> None:
        """If a redirect led to this URL, report the failure for the URL that redirected us."""
        if (redirect := self.redirects.failed(url, cause)) is not None:
            self._record_cause(redirect.source, redirect.failure)

    def _record_cause(self, url: str, cause: str, *, reported: bool = False) -> None:
        """Remember why a URL failed. For a bootstrap URL, log each distinct cause once."""
        target = self._targets.get(url)
        if target is None:
            return
        member, absent = self._table.get(target.node_id or ""), ABSENT.search(cause)
        target.left = target.left if member is None else member.record.left is not None
        detail = f"{explain_failure(url, cause)} This node keeps retrying."
        caused_by = NoticeKind.NOT_ADMITTED if cause == UNPROVEN else None
        if target.left and (absent or target.failures <= _LEAVING_TRIES):
            detail = f"The bootstrap peer {url} has left. This node keeps trying until it returns."
        elif member is not None and absent and not self._links.linked(member.record.node_id):
            caused_by = NoticeKind.PEER_SUSPECTED
        others = [held for held in target.explanations if held != detail]
        if (
            target.kind is AddressSource.BOOTSTRAP
            and others == target.explanations
            and not reported
        ):
            self._context.emit(
                Notice(NoticeKind.BOOTSTRAP_SILENT, url, detail, caused_by=caused_by)
            )
        target.cause, target.explanations = cause, [*others, detail][-_MAX_CAUSES:]

    def joined(self, url: str, node_id: str) -> None:
        """Record that a node joined at a URL.

        A bootstrap URL is scheduled again, because it may also lead to other nodes.
        """
        self.refused.pop(url, None)
        self.redirects.joined(url, node_id)
        # The call above removed the redirect to this URL if the expected node answered. If the
        # redirect is still there, a different node answered, so report it as failed.
        is_own = node_id == self._config.node_id
        self._report_failed_redirect(url, OURSELVES if is_own else "another node answers there")
        target = self._targets.get(url)
        if target is None:
            return
        if target.kind is not AddressSource.BOOTSTRAP:
            del self._targets[url]
            return
        target.node_id, target.failures, target.explanations, target.left = node_id, 0, [], False
        wait = backoff(self._config.dial_backoff_max, target.visits, MAX_BACKOFF)
        wait *= self._context.rng.uniform(0.5, 1.0)
        if self._table.sparse:
            # In a large cluster, delay the next connection to this bootstrap URL in proportion to
            # the number of members. Otherwise, the bootstrap peer would end up connected to every
            # member.
            shared = self._config.dial_backoff_max * len(self._table.native())
            wait += self._context.rng.uniform(0, 2 * shared)
        # Don't increase the backoff until this node has caught up on the cluster's data. If the
        # bootstrap peer referred us to members that we can't reach, we need that peer again soon.
        target.visits += self._context.phase.caught_up
        target.due = self._context.now.monotonic + wait

    def redial_bootstrap(self) -> None:
        """Reconnect now to those working bootstrap URLs that may lead to new peers."""
        for target in self._targets.values():
            if target.kind is AddressSource.BOOTSTRAP and not target.failures and target.due < inf:
                target.due, target.visits = self._context.now.monotonic, 0
        self.dial_due()

    def lost(self, node_id: str, wait: float) -> None:
        """After losing the connection to a node, retry its bootstrap URL within `wait` seconds.

        That node may be the only member that we know.
        """
        due = self._context.now.monotonic + wait
        for target in self._targets.values():
            if target.node_id == node_id and target.kind is AddressSource.BOOTSTRAP:
                target.due, target.visits = min(target.due, due), 0

    def tick(self) -> None:
        """Start the connection attempts that are due, and drop addresses that we no longer need.

        Most addresses from before the restart are dropped once any peer has been connected for
        `SETTLED_AGE` seconds. The addresses of long-lost members (`_overdue`) are instead dropped
        `MIN_SEARCH_TIME` seconds after startup, or later if any address is still untried.
        """
        links = self._links.best()
        if links and self._context.now.monotonic - links[0].opened >= SETTLED_AGE:
            self._drop(AddressSource.STORED)
        if self._overdue and self._context.now.monotonic >= self._forget_at and not self.untried():
            self._forget_overdue()
        self.dial_due()

    def _forget_overdue(self) -> None:
        self._drop(AddressSource.OVERDUE)
        for node_id in self._overdue:
            if self._table.get(node_id) is None:
                self._context.emit(ForgetPeer(node_id))
        self._overdue = []

    def _drop(self, kind: AddressSource) -> None:
        self._targets = {url: held for url, held in self._targets.items() if held.kind is not kind}

    def untried(self) -> bool:
        """Return True if a scheduled address is still awaiting the result of its first attempt."""
        return any(
            not each.failures and (each.kind is not AddressSource.BOOTSTRAP or each.node_id is None)
            for each in self._targets.values()
        )

    def silent_bootstrap(self) -> list[str]:
        """Return the bootstrap URLs that stand for neither this node nor a connected peer."""
        linked = self._public_urls()
        # A name that no longer answers may have moved to the address of a node that is down.
        return [
            url
            for url in self._config.bootstrap
            if addresses.normalize_node_url(url) not in linked
            and not (self.answers(url) and self.stands_for(url) in linked)
        ]

    def resolved(self, url: str, only_address: str | None) -> None:
        """Record the address of a bootstrap URL's host, or None if the host has several.

        Ignore a node's only bootstrap URL, because that is often a name for all nodes.
        """
        if url in self._config.bootstrap and len(self._config.bootstrap) > 1:
            target = self._targets[url]
            target.address = (only_address or "") if target.address in {None, only_address} else ""

    def stands_for(self, url: str) -> addresses.Place | None:
        """Return a bootstrap URL with its host's only address as the host, or else None.

        Also return None if another URL has the same result. Both may be names for all nodes.
        """
        if url not in self._targets or not (address := self._targets[url].address):
            return None
        found = addresses.normalize_node_url(url, address)
        urls = (each for each, target in self._targets.items() if target.address == address)
        count = sum(addresses.normalize_node_url(each, address) == found for each in urls)
        return found if count == 1 else None

    def answers(self, url: str) -> bool:
        """Return True if the last attempt at this bootstrap URL led to a join or a redirect."""
        target = self._targets.get(url)
        if target is not None and target.failures:
            return target.cause == CLOSE_REASONS[CloseCode.ELSEWHERE]
        return target is not None and target.node_id is not None

    def refusals(self) -> list[tuple[str, str]]:
        """Return (URL, cause) pairs for the nodes that answered, but that we couldn't join.

        Either one side refused to admit the other, or we were redirected to a URL that doesn't
        work.
        """
        linked = self._public_urls()
        urls = (url for url in self.refused if addresses.normalize_node_url(url) not in linked)
        causes = {url: self.refused[url] for url in urls}
        own = self._config.gossip_endpoint
        if own is not None and own in self.refused and self.checks_own_url():
            causes[own] = f"{URL_TAKEN}, and {self.refused[own]}"
        for redirect in self.redirects.unresolved():
            if redirect.cause and redirect.target not in causes:
                causes[redirect.source] = redirect.failure
        return list(causes.items())

    def _public_urls(self) -> set[addresses.Place]:
        """Return the public URLs of this node and its connected peers."""
        peers = filter(None, (self._table.get(link.peer or "") for link in self._links.best()))
        public = (self._config.gossip_endpoint, *(peer.record.gossip_endpoint for peer in peers))
        return {addresses.normalize_node_url(url) for url in public if url is not None}

    def failing_bootstrap(self) -> list[tuple[str, DialTarget]]:
        """The bootstrap URLs whose last dial failed, each with its results."""
        return [
            (url, target)
            for url, target in self._targets.items()
            if target.kind is AddressSource.BOOTSTRAP and target.failures
        ]
