"""Schedules outgoing connections (dials), with backoff and at most one at a time for each URL.

Theory of operation. A member is redialed at its latest address, however often that changes. A
`DialTarget` is an address that does not come from a member row:

- A bootstrap URL is dialed for ever: with backoff while its dials fail, and now and then after a
  success. Its host name may lead to many nodes, or to the other half of a cluster that was split
  for days.
- Any other target is dialed only until a node joins there.
- An address that only a peer named is dropped after one failure.
- A stored address is dropped after a few failures. Its member is listed as lost, and `Overlay`
  keeps dialing lost members.
- An overdue member (see `missing`) is not listed, so its address is dialed here until the member
  is forgotten.
"""

from collections.abc import Iterable
from enum import IntEnum
from math import inf

import msgspec

from gossip.core.bounded import BoundedDict
from gossip.core.context import Context
from gossip.core.effects import Dial, ForgetPeer, NoticeKind
from gossip.core.links import SETTLED
from gossip.core.members.member import Member
from gossip.core.members.member_table import MemberTable
from gossip.core.members.record import PeerRecord
from gossip.core.members.redirects import Redirects
from gossip.core.members.timeouts import LEAST_SEARCH
from gossip.core.wire import addresses

MAX_BACKOFF = 300.0
"""The most seconds between two dials of an address that fails, however large the cluster."""
OURSELVES = "this node itself answers there"
"""The cause that is reported for a URL that leads back to this node."""
_MAX_CAUSES = 8
"""Causes of failures remembered for one URL, so that each is reported only once."""
_STORED_TRIES = 5
"""Dials of a stored address, within a few seconds: nodes that start together find each other."""
_MAX_URLS = 100
"""The most URLs that each of `own_urls` and `refused` holds."""


class AddressSource(IntEnum):
    """Where an address comes from. Of two sources, the greater one wins."""

    HINT = 1
    """A peer named it."""
    STORED = 2
    """An earlier run of this node stored it for a member."""
    OVERDUE = 3
    """It is stored for a member that we are about to forget."""
    BOOTSTRAP = 4


class DialTarget(msgspec.Struct, kw_only=True):
    """One URL, and the results of its dials."""

    kind: AddressSource
    due: float
    """Monotonic seconds; `inf` while a dial is under way."""
    loopback: bool
    """It may be a loopback address."""
    node_id: str | None
    """The id of the node that joined there, or that should be there."""
    failures: int = 0
    causes: list[str] = []
    """Why dials failed, each cause once, the latest last."""
    visits: int = 0
    """Dials that led to a member."""


def backoff(first: float, failures: int, longest: float) -> float:
    """Exponential backoff: the seconds to wait after so many failures."""
    return min(first * 2.0 ** min(failures, 16), longest)


class DialScheduler:
    """The dials under way, and those that are due later."""

    def __init__(self, context: Context, table: MemberTable) -> None:
        self._context = context
        self._config = context.config
        self._links = context.links
        self._table = table
        self.own_urls = BoundedDict[str, tuple[int, float]](_MAX_URLS)
        """URLs that led to this node itself: how often, and until when we pause their dials."""
        self.refused = BoundedDict[str, str](_MAX_URLS)
        """URLs at which one end refused the other, and no node has joined since; with the cause."""
        self.redirects = Redirects(context)
        self._in_flight: dict[str, bool] = {}
        """URLs that are being dialed, each with whether the new link replaces older ones."""
        self._members: dict[str, float] = {}
        """The members to redial, by id, with the due time in monotonic seconds. A member without a
        dialable address is suspected at that time instead."""
        self._targets: dict[str, DialTarget] = {}
        self._booked: dict[AddressSource, float] = {}
        """The rate limit of each kind of address: the monotonic seconds at which its last dial is
        due."""
        self._overdue: list[str] = []
        """The ids of the overdue members."""
        self._forget_at = inf
        """Monotonic seconds from which we may forget them."""

    def __len__(self) -> int:
        """The number of dials under way, with those whose link still waits for a `join`."""
        return len(self._in_flight.keys() | self._joining())

    def _joining(self) -> set[str]:
        """The URLs at which we have reached somebody who has not joined yet.

        A node that is slow to join is overloaded, and further dials would slow it down more.
        """
        return {link.dialed for link in self._links if link.dialed and not link.joined}

    # Now

    def dial(self, url: str, *, loopback: bool, anew: bool = False) -> None:
        """Dial a URL. `anew`: the new link replaces the present one."""
        if url not in self._in_flight:
            self._context.stats.dials += 1
            self._context.emit(Dial(url, loopback))
        self._in_flight[url] = anew or self._in_flight.get(url, False)

    def ended(self, url: str) -> bool:
        """Note that a dial has ended. Returns whether its link replaces older ones."""
        return self._in_flight.pop(url, False)

    def dial_member(self, member: Member) -> None:
        """Dial a member that `may_dial` accepts."""
        self.dial(member.url or "", loopback=member.loopback)

    def may_dial(self, member: Member) -> bool:
        """Whether a member can be dialed, and has neither a link nor a dial of its own."""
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

    def led_back(self, url: str) -> None:
        """Pause the dials of a URL that led to this node. Later it may lead to a member again."""
        times, _ = self.own_urls.get(url, (0, -inf))
        wait = backoff(self._config.dial_backoff_max, times, MAX_BACKOFF)
        self.own_urls[url] = times + 1, self._context.now.monotonic + wait

    # Later

    def again(self, node_id: str, wait: float) -> None:
        """Dial a member in so many seconds."""
        self._members[node_id] = self._context.now.monotonic + wait

    def dial_due(self) -> None:
        """Dial what is due, and set the timer for the next dial."""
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
                    # A partition may keep it from dialing us again.
                    self._table.suspect(member, "its connection broke", maybe_partitioned=True)
                elif self.may_dial(member):
                    self.dial_member(member)
        dues = [*(each.due for each in self._targets.values()), *self._members.values()]
        upcoming = min(dues, default=inf)
        if upcoming < inf:
            self._context.set_timer("dial", max(0.01, upcoming - now), self.dial_due)

    def _is_linked_at(self, url: str, node_id: str) -> bool:
        """Whether we have a link to this node, and this is its own address.

        If the node that joined there has another address, more nodes may be behind this one: it may
        be the name of a headless service, or a load balancer.
        """
        member = self._table.get(node_id)
        own = None if member is None else member.record.gossip_endpoint
        linked = own is not None and self._links.linked(node_id)
        return linked and addresses.place(own or "") == addresses.place(url)

    # Targets: bootstrap URLs and hints

    def start(self, peers: tuple[PeerRecord, ...]) -> None:
        """Dial the bootstrap peers, and the members that an earlier run stored."""
        for url in self._config.bootstrap:
            self._add(url, AddressSource.BOOTSTRAP, loopback=True)
        self._forget_at = self._context.now.monotonic + LEAST_SEARCH
        for peer in sorted(peers, key=lambda peer: -peer.last_seen):
            kind = AddressSource.STORED
            if self._table.is_overdue(peer):
                kind = AddressSource.OVERDUE
                self._overdue.append(peer.node_id)
            if (endpoint := peer.gossip_endpoint) is not None:
                loopback = addresses.names_loopback(endpoint)
                self._add(endpoint, kind, peer.node_id, loopback=loopback)
        self.dial_due()

    def hint(self, url: str, node_id: str, *, loopback: bool) -> None:
        """Dial an address that a legacy peer named, or a legacy member again."""
        if not self._is_paused(url) and url != self._config.gossip_endpoint:
            self._add(url, AddressSource.HINT, node_id, loopback=loopback)

    def follow_redirect(self, source: str, target: str, node_id: str, *, loopback: bool) -> None:
        """Dial `target`, the public URL to which the node at `source` has redirected us."""
        self.redirects.received(source, target, node_id)
        if self._is_paused(target) or target == self._config.gossip_endpoint:
            self._report_failed_redirect(target, OURSELVES)
        else:
            self._add(target, AddressSource.HINT, node_id, loopback=loopback)

    def is_hint(self, url: str) -> bool:
        """Whether we dial it only because a peer named it."""
        return url in self._targets and self._targets[url].kind is AddressSource.HINT

    def _add(
        self, url: str, kind: AddressSource, node_id: str | None = None, *, loopback: bool
    ) -> None:
        """Add an address to dial: a bootstrap URL now, hints in a burst and then rate-limited."""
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
        """Schedule a retry of a URL at which no node joined, and log each cause once.

        `reported`: another notice reports it.
        """
        self._report_failed_redirect(url, cause)
        target = self._targets.get(url)
        if target is None:
            return
        exhausted = target.kind is AddressSource.STORED and target.failures + 1 >= _STORED_TRIES
        if exhausted or target.kind is AddressSource.HINT:
            del self._targets[url]
            return
        config, context = self._config, self._context
        overdue = len(self._overdue) if target.kind is AddressSource.OVERDUE else 0
        # All nodes share the retries, so each waits longer the more they are. Not while searching:
        # no cluster is founded until each node has reached its bootstrap peers itself.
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
        if target.kind is AddressSource.BOOTSTRAP and cause not in target.causes and not reported:
            self._context.notice(NoticeKind.BOOTSTRAP_SILENT, url, f"{cause}; retrying")
        target.causes = [*(held for held in target.causes if held != cause), cause][-_MAX_CAUSES:]

    def joined(self, url: str, node_id: str) -> None:
        """Note that a node joined there. A bootstrap URL is dialed again later, to find others."""
        self.refused.pop(url, None)
        self.redirects.joined(url, node_id)
        # If a redirect to this URL remains, the node that sent it isn't the one that answered.
        is_own = node_id == self._config.node_id
        self._report_failed_redirect(url, OURSELVES if is_own else "another node answers there")
        target = self._targets.get(url)
        if target is None:
            return
        if target.kind is not AddressSource.BOOTSTRAP:
            del self._targets[url]
            return
        target.node_id, target.failures, target.causes = node_id, 0, []
        wait = backoff(self._config.dial_backoff_max, target.visits, MAX_BACKOFF)
        wait *= self._context.rng.uniform(0.5, 1.0)
        if self._table.sparse:
            # All nodes share the visits, or a bootstrap peer would have a link to each of them.
            shared = self._config.dial_backoff_max * len(self._table.native())
            wait += self._context.rng.uniform(0, 2 * shared)
        # A node that was sent on may reach nobody else, so it must come back soon.
        target.visits += self._context.phase.caught_up
        target.due = self._context.now.monotonic + wait

    def redial_bootstrap(self) -> None:
        """Dial the bootstrap URLs again at which a node joined: other nodes may be behind them."""
        for target in self._targets.values():
            if target.kind is AddressSource.BOOTSTRAP and not target.failures and target.due < inf:
                target.due, target.visits = self._context.now.monotonic, 0
        self.dial_due()

    def lost(self, node_id: str, wait: float) -> None:
        """Dial the bootstrap URL of a lost node soon: it may be the only member that we knew."""
        due = self._context.now.monotonic + wait
        for target in self._targets.values():
            if target.node_id == node_id and target.kind is AddressSource.BOOTSTRAP:
                target.due, target.visits = min(target.due, due), 0

    def tick(self) -> None:
        """Dial what is due, and drop the stored addresses once a link has lasted `SETTLED`."""
        links = self._links.best()
        if links and self._context.now.monotonic - links[0].opened >= SETTLED:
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
        """Whether some target's first dial has no result yet: neither a failure nor a `join`."""
        return any(
            not each.failures and (each.kind is not AddressSource.BOOTSTRAP or each.node_id is None)
            for each in self._targets.values()
        )

    def silent_bootstrap(self) -> list[str]:
        """The bootstrap URLs that are the public URL of neither this node nor a peer."""
        return self._without_peers(self._config.bootstrap)

    def refusals(self) -> list[tuple[str, str]]:
        """Return the URLs at which a node answered that we can't join, each with the cause.

        Either one of the two nodes doesn't admit the other, or the node redirected us to a URL
        that doesn't work.
        """
        causes = {url: self.refused[url] for url in self._without_peers(self.refused)}
        for redirect in self.redirects.unresolved():
            if redirect.cause and redirect.target not in causes:
                causes[redirect.source] = redirect.failure
        return list(causes.items())

    def _without_peers(self, urls: Iterable[str]) -> list[str]:
        peers = filter(None, (self._table.get(link.peer or "") for link in self._links.best()))
        public = (self._config.gossip_endpoint, *(peer.record.gossip_endpoint for peer in peers))
        linked = {addresses.node_place(url) for url in public if url is not None}
        return [url for url in urls if addresses.node_place(url) not in linked]

    def failing_bootstrap(self) -> list[tuple[str, str]]:
        """The bootstrap URLs whose last dial failed, each with the cause."""
        return [
            (url, target.causes[-1])
            for url, target in self._targets.items()
            if target.kind is AddressSource.BOOTSTRAP and target.failures
        ]
