"""Witnesses: the members on whose word we list those that we cannot reach.

Theory of operation. A member that fails together with all its peers leaves nobody to suspect it. So
each member that we cannot reach has a *witness*, and we suspect the member if its witness stays
gone. If it is alive, it refutes that before any list shows it, and so gets a new witness.

The witness of an unreachable member is the peer that brought us its latest record. A member that
nobody can dial names one of its peers in its record, and names another when it loses that one. So
all nodes have the same witness for it, and a failure costs a row only for those that named the
failed node. If each node chose for itself, nearly every failure would put all of them in doubt.
"""

from collections.abc import Iterator
from functools import cache, partial

import msgspec

from gossip.core.context import Context
from gossip.core.members.member import Member, Status
from gossip.core.members.member_list import MemberList
from gossip.core.members.own_record import RENEW_AFTER

MOST_UNWITNESSED = 3
"""Checks, or 10 to 15 s, in which a witness may restart, or a member may name another."""
RENEWED_WITHIN = 3 * RENEW_AFTER
"""Seconds without a new record or a link after which we suspect a node that nobody can dial, or
suspect again one that refuted our suspicion."""
CHECK_INTERVAL = 5.0
"""Seconds between two checks. We count checks, not seconds, so that our pause accuses nobody."""


def check_witnesses(context: Context, table: MemberList) -> Iterator[tuple[Member, str]]:
    """Yield each member that we cannot reach and have reason to doubt, with that reason."""
    if context.me.gossip_endpoint is None:
        _name_witness(context, table)
    unreachable = [each for each in table.unreachable() if each.record.gossip_endpoint]
    for member in _hidden_to_check(context, table) + unreachable:
        watched = member.responsive or member.status is not Status.ACTIVE
        gone = _is_gone(table, member.witness)
        member.unwitnessed = member.unwitnessed + 1 if gone and not watched else 0
        if member.record.native and not watched and (why := doubt_about(context, member)):
            yield member, why


def doubt_about(context: Context, member: Member) -> str:
    """Say why a member that we cannot reach must prove that it is alive; empty if it need not.

    It may have failed together with all members that could reach it.
    """
    if member.unwitnessed >= MOST_UNWITNESSED:
        return "the member through which we heard of it has gone"
    old = context.now.monotonic - member.since >= RENEWED_WITHIN
    return "it did not renew its record" if old else ""


def _hidden_to_check(context: Context, table: MemberList) -> list[Member]:
    """Return the members without an address that may be in doubt. Thousands of others are not."""
    hidden, old = table.at(None), context.now.monotonic - RENEWED_WITHIN
    gone = cache(partial(_is_gone, table))
    return [it for it in hidden if it.unwitnessed or it.since <= old or gone(it.record.witness)]


def _is_gone(table: MemberList, witness: str) -> bool:
    member = table.get(witness)
    return bool(witness) and (member is None or member.status is not Status.ACTIVE)


def _name_witness(context: Context, table: MemberList) -> None:
    """Put a peer into our record, unless the present one responds. The next tick publishes it."""
    peers = [each.record.node_id for each in table.native() if each.responsive and each.url]
    if peers and context.me.witness not in peers:
        context.me = msgspec.structs.replace(context.me, witness=context.rng.choice(peers))
