"""The member list: looks up members by ID and status, and reports and stores their changes."""

import shlex
from collections import defaultdict
from collections.abc import Callable, Iterator, ValuesView
from datetime import UTC, datetime
from itertools import pairwise
from math import inf

import msgspec
from sortedcontainers import SortedList

from gossip.core.health import Problem
from gossip.core.helpers.abbreviation import abbreviate
from gossip.core.machine.context import Context
from gossip.core.machine.effects import Notice, NoticeKind, StorePeer
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.roster.member import Member, Status, Verdict, verdict_of
from gossip.core.roster.sizes import FEW_PEERS, PACED_FROM, SPARSE_DEGREE
from gossip.core.roster.tags import notify_change
from gossip.core.wire.encoding import encode_entry

_LOST_LATELY = 600.0
"""How many seconds a lost member still counts towards the cluster size in `in_minority`. After
that, we assume that it may have been replaced."""
_SILENT = Status.SUSPECTED, Status.LOST
_Groups = defaultdict[str | None, dict[str, Member]]


class MemberList:
    """An indexed list of all members except this node. The subclass `MemberTable` modifies it.

    The indexes are updated on each change, so that lookups don't have to scan all members. Lookups
    by status return live views. Copy such a view before changing members in a loop over it.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._config = context.config
        self._members: dict[str, Member] = {}
        self._of_status: dict[Status, dict[str, Member]] = {status: {} for status in Status}
        self._native: dict[str, Member] = {}
        self._unreachable: dict[str, Member] = {}
        self._lately: dict[str, Member] = {}
        """The members that recently became suspected or lost. `in_minority` removes old entries."""
        self._missed = 0
        """The number of recently suspected or lost members (`_lately`).

        Members that a new node at the same address has replaced aren't counted.
        """
        self._count_at = -inf
        self._at = _Groups(dict)
        """The members, grouped by gossip endpoint."""
        self._tagged = _Groups(dict)
        """The members, grouped by lowercase tag name."""
        self._indexed: dict[str, tuple[PeerRecord, int]] = {}
        """The record and the `silent_since` under which each member is indexed."""
        self._lost_order = SortedList()
        """The lost members, most recent first, as (negated `silent_since`, node ID) pairs."""
        self._followers: list[dict[str, None]] = []
        self.heard_at = -inf
        """When we last received a frame from any member, in monotonic seconds."""
        self.probe_now: Callable[[str], None] = lambda _: None
        """A callback that immediately probes a connected member, given its node ID."""

    def __iter__(self) -> Iterator[Member]:
        return iter(list(self._members.values()))

    def __len__(self) -> int:
        return len(self._members)

    def get(self, node_id: str) -> Member | None:
        """Return the member with this ID, regardless of its status, or None."""
        return self._members.get(node_id)

    def active(self) -> ValuesView[Member]:
        """The members that seem to be alive."""
        return self.with_status(Status.ACTIVE)

    def with_status(self, status: Status) -> ValuesView[Member]:
        """Return the members with this status, in the order in which they entered it."""
        return self._of_status[status].values()

    def native(self) -> ValuesView[Member]:
        """Return the active members that run gossipnode, as opposed to legacy TypeScript nodes."""
        return self._native.values()

    def unreachable(self) -> ValuesView[Member]:
        """The members that seem to be alive, but that we cannot reach."""
        return self._unreachable.values()

    def at(self, url: str | None) -> list[Member]:
        """The members with this gossip endpoint."""
        return list(self._at.get(url, {}).values())

    def tagged(self, name: str) -> list[Member]:
        """The members that have a tag of this name, ignoring case."""
        return list(self._tagged.get(name.lower(), {}).values())

    def any_silent(self) -> bool:
        """Return True if at least one member is suspected or lost."""
        return bool(self._of_status[Status.SUSPECTED] or self._of_status[Status.LOST])

    def in_minority(self) -> bool:
        """Return True if this node appears to be on the minority side of a network partition.

        That is the case if at least half of the cluster has recently become suspected or lost, or
        if `_is_cut_off` is true. A node without connections is in the minority if any member is
        suspected or lost.
        """
        if not self._context.links.best():
            return self.any_silent()
        if self._is_cut_off():
            return True
        if len(self._lately) <= len(self.active()):
            return False
        # Reads call this often, so recount at most once a second unless a member changes.
        now, wall = self._context.now
        if now >= self._count_at:
            since = wall - (self._config.cleanup_timeout + _LOST_LATELY) * 1000
            self._lately = {key: it for key, it in self._lately.items() if it.silent_since >= since}
            urls = {it.record.gossip_endpoint for it in self._lately.values()}
            self._missed = len(self._lately) - sum(map(self._replaced_at, urls))
            self._count_at = now + 1
        return self._missed > len(self.active())

    def _replaced_at(self, url: str | None) -> int:
        """Count the suspected or lost members at this URL that a newer node has replaced.

        A member counts as replaced only by the next node that started at the URL. The result is 0
        unless exactly one node is active there, because several nodes can share a URL, for example
        behind a load balancer.
        """
        me, members = self._context.me, self._at[url].values()
        own = [me] if me.gossip_endpoint == url else []
        if url is None or len(own) + sum(it.status is Status.ACTIVE for it in members) != 1:
            return 0
        records = sorted([*own, *(it.record for it in members)], key=lambda it: it.started)
        # Allow for a replacement that started before anybody noticed that the old node had stopped.
        unnoticed = self._config.suspicion_timeout * 1000
        return sum(
            later.started > max(silent.silent_since - unnoticed, earlier.started)
            for earlier, later in pairwise(records)
            if earlier.native and (silent := self._lately.get(earlier.node_id))
        )

    def _is_cut_off(self) -> bool:
        """Return True if this node appears to be cut off from a large cluster.

        The usual test is whether half of the members are unreachable, but in a large cluster it
        takes minutes to try that many. As a shortcut, assume that we're cut off if at least
        `SPARSE_DEGREE` members are suspected and fewer than `FEW_PEERS` peers are responding.
        """
        if not self.sparse or len(self._of_status[Status.SUSPECTED]) < SPARSE_DEGREE:
            return False
        peers = (self._members.get(link.peer or "") for link in self._context.links.best())
        return sum(peer is not None and peer.responsive for peer in peers) < FEW_PEERS

    def reasons(self) -> Iterator[str]:
        """Yield a health warning that lists any lost members, most recent first."""
        if lost := self._lost_order:
            yield Problem.LOST.reason(
                abbreviate(lost, lambda it: _describe_lost(self._members[it[1]]))
            )

    def called(self, node_id: str | None) -> str:
        """Return a member's display name for a message, or its ID if it isn't a member."""
        member = self._members.get(node_id or "")
        return (node_id or "") if member is None else member.record.called

    def follow(self) -> dict[str, None]:
        """Return a new dict whose keys will collect the IDs of changed or removed members.

        The caller must clear the dict after processing it.
        """
        self._followers.append({})
        return self._followers[-1]

    # Cluster size and hop limits

    @property
    def sparse(self) -> bool:
        """Whether the cluster is too large for a full mesh."""
        return len(self._native) > self._config.limits.full_mesh

    @property
    def paced(self) -> bool:
        """Whether the cluster has 32 or more active nodes, including this one.

        Pushes to peers are rate-limited at every cluster size, but the limit is stricter from this
        size on (see `gossip.core.spread.pacing`). `sizes` lists the other differences.
        """
        return len(self.active()) >= PACED_FROM

    def linked_to_all(self) -> bool:
        """Whether we have a link to every member that seems to be alive."""
        linked = self._context.links.linked
        return all(map(linked, self._of_status[Status.ACTIVE]))

    def full_hops(self) -> int:
        """Return how many times peers may forward an update that starts at this node.

        The result is 0 if sending directly to our peers is enough. Forwarding is needed if we
        aren't connected to every member. It also provides alternative paths when a lost packet
        stalls a connection. That matters if the network is losing many packets, or if the cluster
        has so many connections that even rare losses often affect one.
        """
        if self.paced or self._context.lossy or not self.linked_to_all():
            return self._most_hops()
        return 0

    def _most_hops(self) -> int:
        config = self._config
        return config.hops_left(max(config.max_ttl, len(self.active()).bit_length() + 2))

    # Changes

    def index(self, node_id: str) -> None:
        """Update the indexes after a member has changed or been removed."""
        member = self._members.get(node_id)
        status, self._count_at = member and member.status, -inf
        for each, members in self._of_status.items():
            _list(members, node_id, member if status is each else None)
        active = member if status is Status.ACTIVE else None
        _list(self._native, node_id, active if active and active.record.native else None)
        _list(self._unreachable, node_id, active if active and active.unreachable else None)
        _list(self._lately, node_id, member if status in _SILENT else None)
        if node_id in self._indexed:
            before, since = self._indexed.pop(node_id)
            self._lost_order.discard((-since, node_id))
            _ungroup(self._at, before.gossip_endpoint, node_id)
            for name in set(map(str.lower, before.tags)):
                _ungroup(self._tagged, name, node_id)
        if member is not None:
            self._indexed[node_id] = member.record, member.silent_since
            self._at[member.record.gossip_endpoint][node_id] = member
            for name in member.record.tags:
                self._tagged[name.lower()][node_id] = member
            if status is Status.LOST:
                self._lost_order.add((-member.silent_since, node_id))
        for changed in self._followers:
            changed[node_id] = None

    def changed(self, member: Member, why: str) -> None:
        """Update the indexes, and check for changes of status or tags that need a notice."""
        self.index(member.record.node_id)
        self._notify_status(member, why)
        before, member.notified_tags = member.notified_tags, member.record.tags
        if before is not None:
            notify_change(self._context, before, member.record)

    def _notify_status(self, member: Member, why: str) -> None:
        before, after = member.notified_status, member.status
        if after is before:
            return
        member.notified_status = after
        node_id, url = member.record.node_id, member.record.gossip_endpoint or "no endpoint"
        match before, after:
            case Status.SUSPECTED, Status.ACTIVE:
                kind, detail = NoticeKind.PEER_REFUTED, why
            case _, Status.ACTIVE:
                kind, detail = NoticeKind.PEER_JOINED, url
            case _, Status.SUSPECTED:
                kind = NoticeKind.PEER_SUSPECTED
                detail = (
                    f"{_describe_failure(why, url)} If the member doesn't recover, check its"
                    " process and its network."
                )
            case None, _:
                # The member was already gone when we first learned of it, so there is nothing to
                # report.
                return
            case _, Status.INACTIVE:
                forgotten = member.record.left is None
                kind = NoticeKind.PEER_LEFT
                detail = f"it was forgotten, or is a legacy node now ({url})" if forgotten else url
            case _:
                kind = NoticeKind.PEER_REMOVED
                detail = (
                    f"{_describe_failure(why, url)} Start the member again or, if it is gone for"
                    f" good, remove it with `{forget_command(node_id)}`."
                )
        self._context.emit(Notice(kind, node_id, detail, member.record.called, member.record.tags))

    def _store(self, member: Member, row: Entry | None = None) -> None:
        """Store a member's address and row, for use after a restart.

        Skip a member without an address. Also skip a loopback address that we learned from another
        machine, because we would connect to it after the restart.
        """
        record = member.record
        if member.url is not None:
            silent = row is not None and verdict_of(row) is not Verdict.ALIVE
            text = None if row is None else encode_entry(row).decode()
            at = member.last_seen if silent else self._context.now.wall
            seen = msgspec.structs.replace(record, last_seen=at, row=text)
            self._context.emit(StorePeer(seen))


def _list(index: dict[str, Member], node_id: str, member: Member | None) -> None:
    if member is None:
        index.pop(node_id, None)
    else:
        index[node_id] = member


def _ungroup(groups: _Groups, name: str | None, node_id: str) -> None:
    del groups[name][node_id]
    if not groups[name]:
        del groups[name]


def _describe_failure(why: str, url: str) -> str:
    why = why or "it has stopped responding"
    return f"{why[0].upper()}{why[1:]} ({url})."


def forget_command(member: str) -> str:
    """Return the shell command that forgets the member with this ID or name."""
    return f"gossipnode forget {'-- ' if member.startswith('-') else ''}{shlex.quote(member)}"


def _describe_lost(member: Member) -> str:
    since = datetime.fromtimestamp(member.silent_since / 1000, UTC)
    return f"{member.record.called} since {since:%Y-%m-%dT%H:%M:%SZ}"
