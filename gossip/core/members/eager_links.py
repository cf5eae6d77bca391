"""Chooses the few links on which new entries are forwarded. A writer uses all its links.

Theory of operation. Each node chooses some of its links, and tells their peers. A link is *eager*
while either end has chosen it. So every node has at least as many sources as it wants; if only
senders chose, some nodes would have none. Both ends rank a link alike, so most choices are mutual,
and a node gets about as many copies of an entry as it has chosen links.

Our choice never depends on a peer's, so a peer that keeps changing its mind only sets a flag here.
"""

from itertools import count

from gossip.core.context import LOSSY_FOR, Context
from gossip.core.links import Link
from gossip.core.members.member_list import MemberList
from gossip.core.members.record import EAGER
from gossip.core.members.sizes import EAGER_DEGREE, EAGER_DEGREE_IN_MESH, SPARSE_DEGREE
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Eager


def choose_eager_links(context: Context, table: MemberList) -> None:
    """Bring our choice up to date."""
    meshed = table.linked_to_all()
    left = wanted = _wanted(context, table, meshed=meshed)
    rank_among_older = count()
    for rank, link in enumerate(_ranked(context, table, meshed=meshed)):
        member = table.get(link.peer or "")
        if member is None or EAGER not in member.record.capabilities:
            # A peer of an earlier release cannot choose. It expects a dozen senders, or in a paced
            # full mesh the next few on one side of its id.
            if meshed and table.paced:
                link.chosen = rank < 3 * wanted
            else:
                link.chosen = next(rank_among_older) < SPARSE_DEGREE
            continue
        # A link that does not drain must not collect our changes.
        if link.chosen != (left > 0) and link.blocked_since is None:
            link.chosen = left > 0
            context.send([link], framed(Eager(link.chosen)))
        left -= link.chosen


def _ranked(context: Context, table: MemberList, *, meshed: bool) -> list[Link]:
    """Return the native links, the best first. Those that left a probe unanswered come last."""
    links, me = context.links.native(), context.config.node_id
    if meshed:
        # All nodes have the same peers, so the nearest ids on both sides are a mutual choice.
        links.sort(key=lambda link: ((link.peer or "") < me, link.peer or ""))
        distances = {link.id: min(at, len(links) - 1 - at) for at, link in enumerate(links)}
        return sorted(links, key=lambda link: (link.silent, distances[link.id]))
    # Nodes behind NAT may reach only us, so the links between the others hold the cluster together.
    hidden = {link.id for link in links if (it := table.get(link.peer or "")) and it.url is None}
    gateways = _gateways(context, table)
    # The id of a `join` ends in random digits, and a random graph needs few hops.
    return sorted(
        links,
        key=lambda it: (it.silent, it.peer not in gateways, it.id in hidden, it.join_id[::-1]),
    )


def _gateways(context: Context, table: MemberList) -> set[str]:
    """Return the peers that may be the only way to the members that a full mesh lacks.

    Those are their witnesses. After a restart we may have heard of them from our own site instead,
    so the bootstrap peers count too.

    Many nodes would choose the same peers, and overload them. So a few members get no such help:
    if one link is the only way to them, its far end has so few links that it chooses them all.
    """
    far = [] if table.sparse else [it for it in table.native() if it.url and not it.responsive]
    if len(far) < EAGER_DEGREE:
        return set()
    seeds = [it for url in context.config.bootstrap for it in table.at(url)]
    return {it.witness for it in far} | {it.record.node_id for it in seeds}


def _wanted(context: Context, table: MemberList, *, meshed: bool) -> int:
    """Return how many links to choose.

    One bad link counts for nothing: its peer may merely be slow, and more copies would slow it
    further. And a node that runs late learns nothing from delays.
    """
    links = [] if context.late else context.links.native()
    since = context.now.monotonic - LOSSY_FOR
    against_loss = sum(link.timing.resent_at > since for link in links) // 2
    if meshed:
        return min(SPARSE_DEGREE, EAGER_DEGREE_IN_MESH + against_loss)
    # A split may take all sources of a node at once. And a write needs more hops on few links,
    # so it might exceed the operator's hop limit.
    missed = {link.peer for link in links if link.silent}
    missed.update(member.record.node_id for member in table.unreachable())
    maybe_split = bool(links) and len(missed) > 1
    if maybe_split or context.config.max_ttl_is_set:
        return SPARSE_DEGREE
    return min(SPARSE_DEGREE, EAGER_DEGREE + against_loss)
