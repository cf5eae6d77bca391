"""Chooses the few connections (eager links) on which new entries are forwarded.

This applies only to forwarding. The node that makes a write isn't limited to these connections.

Each node chooses some of its connections, and notifies the peers on them. A connection is *eager*
if either end has chosen it. Every node can therefore make sure that some peers forward entries to
it. If only senders could choose, some nodes would receive nothing. Both ends rank a connection in
the same way, so most choices are mutual, and a node receives about one copy of an entry for each
connection that it chose.

Our choice never depends on a peer's choice. A peer that keeps changing its choice only toggles a
flag on this node, and causes no further work.
"""

from gossip.core.machine.context import LOSSY_FOR, Context
from gossip.core.machine.links import Link
from gossip.core.roster.member_list import MemberList
from gossip.core.roster.sizes import EAGER_DEGREE, EAGER_DEGREE_IN_MESH, SPARSE_DEGREE
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Eager


def choose_eager_links(context: Context, table: MemberList) -> None:
    """Choose the connections for forwarding entries, and notify the peers of any change."""
    meshed = table.linked_to_all()
    left = _wanted(context, table, meshed=meshed)
    for link in _ranked(context, table, meshed=meshed):
        # Tell the peer if we start or stop choosing its connection for forwarding. Postpone the
        # change while sending is blocked, or these messages would pile up in the send queue.
        if link.chosen != (left > 0) and link.blocked_since is None:
            link.chosen = left > 0
            context.send([link], framed(Eager(link.chosen)))
        left -= link.chosen


def _ranked(context: Context, table: MemberList, *, meshed: bool) -> list[Link]:
    """Sort the connections to non-legacy peers, with the best for forwarding entries first.

    Unresponsive peers come last.
    """
    links, me = context.links.native(), context.config.node_id
    if meshed:
        # In a full mesh, all nodes know the same members. Arrange the sorted node IDs in a ring,
        # and prefer our nearest neighbours on both sides, because they are likely to choose us too.
        links.sort(key=lambda link: ((link.peer or "") < me, link.peer or ""))
        distances = {link.id: min(at, len(links) - 1 - at) for at, link in enumerate(links)}
        return sorted(links, key=lambda link: (link.silent, distances[link.id]))
    # Rank nodes behind NAT lower. They may be connected only to us, so it is the connections
    # between publicly reachable nodes that hold the cluster together.
    hidden = {link.id for link in links if (it := table.get(link.peer or "")) and it.url is None}
    gateways = _gateways(context, table)
    # Break ties randomly, using the random digits at the end of `join_id`. The chosen connections
    # then form a random graph, in which entries need few hops to reach every node.
    return sorted(
        links,
        key=lambda it: (it.silent, it.peer not in gateways, it.id in hidden, it.join_id[::-1]),
    )


def _gateways(context: Context, table: MemberList) -> set[str]:
    """Return the peers that may be our only path to members that we can't reach directly.

    This applies only to clusters that are small enough for a full mesh. The result contains the
    peers that told us about those members, and our bootstrap peers. The bootstrap peers are needed
    after a restart, when we may have heard of the members from a node that can't reach them either.

    Return no peers if fewer than `EAGER_DEGREE` members are out of reach, because many nodes would
    choose the same peers and overload them. Such a small group receives entries anyway. If a single
    connection leads to it, the node at the far end has so few connections that it chooses all of
    them for forwarding.
    """
    far = [] if table.sparse else [it for it in table.native() if it.url and not it.responsive]
    if len(far) < EAGER_DEGREE:
        return set()
    seeds = [it for url in context.config.bootstrap for it in table.at(url)]
    return {it.witness for it in far} | {it.record.node_id for it in seeds}


def _wanted(context: Context, table: MemberList, *, meshed: bool) -> int:
    """Return how many connections to choose for forwarding.

    Choose more if several connections show packet loss. A single bad connection is ignored, because
    its peer may only be slow, and extra copies would slow it down further. All delays are ignored
    while this node is short of CPU time, because it may have caused them itself.
    """
    links = [] if context.late else context.links.native()
    since = context.now.monotonic - LOSSY_FOR
    against_loss = sum(link.timing.resent_at > since for link in links) // 2
    if meshed:
        return min(SPARSE_DEGREE, EAGER_DEGREE_IN_MESH + against_loss)
    # Use the maximum if the network may be partitioned, because a partition can cut all of a node's
    # eager links at once. Do the same if GOSSIP_MAX_TTL is set: with fewer connections, a write
    # needs more hops and could exceed that limit.
    missed = {link.peer for link in links if link.silent}
    missed.update(member.record.node_id for member in table.unreachable())
    maybe_split = bool(links) and len(missed) > 1
    if maybe_split or context.config.max_ttl_is_set:
        return SPARSE_DEGREE
    return min(SPARSE_DEGREE, EAGER_DEGREE + against_loss)
