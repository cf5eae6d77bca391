"""Detects failures of members that we can't reach, by monitoring the nodes that can reach them.

If a member fails together with all its peers, no node is left to suspect it. Each member that we
can't reach therefore has a *witness*: another member that is in contact with it. If the witness
fails or leaves, and doesn't return soon, we suspect the member. A live member has time to refute
the suspicion before users see it, and gets a new witness in the process.

If the member has a URL, its witness is the peer that sent us its latest record. A member without a
URL names one of its peers in its record, and names another if it loses that peer. All nodes then
use the same witness for that member, so when a node fails, only the members that named it have to
publish new records. If each node chose the witnesses itself, almost any failure would cause every
such member to be suspected by some node.
"""

from collections.abc import Iterator
from functools import cache, partial

import msgspec

from gossip.core.machine.context import Context
from gossip.core.roster.member import Member, Status
from gossip.core.roster.member_list import MemberList
from gossip.core.verdicts.own_record import RENEW_AFTER

MAX_UNWITNESSED_CHECKS = 3
"""We suspect an unreachable member once this many checks in a row find that its witness is gone.

The witness is the node that we rely on to monitor the member. The checks leave 10 to 15 seconds for
the witness to restart, or for the member to choose another.
"""
RENEWAL_TIMEOUT = 3 * RENEW_AFTER
"""We suspect a member that we can't reach if it publishes no new record for this many seconds. This
applies to members without a URL, and to those that refuted our suspicion or refused to admit us."""
CHECK_INTERVAL = 5.0
"""The seconds between two checks that each member we can't reach is still monitored by some node.

We count checks instead of elapsed time, so that a pause of this node doesn't cause suspicions.
"""


def check_witnesses(context: Context, table: MemberList) -> Iterator[tuple[Member, str]]:
    """Yield (member, reason) for each member that we can't reach and should now suspect."""
    if context.me.gossip_endpoint is None:
        _name_witness(context, table)
    unreachable = [each for each in table.unreachable() if each.record.gossip_endpoint]
    for member in _hidden_to_check(context, table) + unreachable:
        watched = member.responsive or member.status is not Status.ACTIVE
        gone = _is_gone(table, member.witness)
        member.unwitnessed = member.unwitnessed + 1 if gone and not watched else 0
        if member.record.native and not watched and (why := suspicion_reason(context, member)):
            yield member, why


def suspicion_reason(context: Context, member: Member) -> str:
    """Return the reason to suspect a member that we can't reach, or "" if there is none.

    Such a member may have failed together with all the nodes that could reach it.
    """
    if member.unwitnessed >= MAX_UNWITNESSED_CHECKS:
        return "this node can't reach it, and the member that could has gone"
    old = context.now.monotonic - member.since >= RENEWAL_TIMEOUT
    return "it hasn't announced itself for too long" if old else ""


def _hidden_to_check(context: Context, table: MemberList) -> list[Member]:
    """Return the members without a public URL that may have failed unnoticed.

    A member is included if its record is old, or if this check or the previous one found that the
    node monitoring it is gone. The other members without a URL are skipped, because there may be
    thousands.
    """
    hidden, old = table.at(None), context.now.monotonic - RENEWAL_TIMEOUT
    gone = cache(partial(_is_gone, table))
    return [it for it in hidden if it.unwitnessed or it.since <= old or gone(it.record.witness)]


def _is_gone(table: MemberList, witness: str) -> bool:
    member = table.get(witness)
    return bool(witness) and (member is None or member.status is not Status.ACTIVE)


def _name_witness(context: Context, table: MemberList) -> None:
    """Choose a peer to monitor this node (our witness), unless the current one still responds.

    This only updates `context.me`. The periodic call of `OwnRecord.renew` publishes the change.
    """
    peers = [each.record.node_id for each in table.native() if each.responsive and each.url]
    if peers and context.me.witness not in peers:
        context.me = msgspec.structs.replace(context.me, witness=context.rng.choice(peers))
