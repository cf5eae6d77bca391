"""Whether our data is the same as that of the peers, for health and the status page.

While clients write, two roots are seldom equal, because some entries are always under way. So a
difference counts only if nothing moves, or if our pulls keep failing to end it.
"""

from collections.abc import Iterator

from gossip.core.abbreviation import abbreviate
from gossip.core.context import Context
from gossip.core.health import Problem
from gossip.core.links import SyncState
from gossip.core.members.member import Member
from gossip.core.members.member_list import MemberList

_IN_FLIGHT = 10.0
"""Seconds for which data may differ because writes take time to arrive."""
LONG = 120.0
"""Seconds after which health reports a difference. Anti-entropy has run twice by then."""


def same_data(context: Context, member: Member) -> bool | None:
    """Whether a member has our entries, apart from those under way; None if that is unknown."""
    sync = _sync(context, member)
    if sync is None:
        return None
    if _lasted(sync, sync.differs_since) < _IN_FLIGHT:
        return True
    return False if _stuck_for(sync) >= _IN_FLIGHT else None


def reasons(context: Context, table: MemberList) -> Iterator[str]:
    """The health reason about peers whose data has differed from ours for long."""
    members = filter(None, (table.get(link.peer or "") for link in context.links.native()))
    differing = [
        member.record.called
        for member in members
        if (sync := _sync(context, member)) is not None and _stuck_for(sync) >= LONG
    ]
    if differing:
        yield Problem.DIFFERS.reason(
            f"{abbreviate(differing, str)}: other data than here for over {LONG:.0f} s"
        )


def _sync(context: Context, member: Member) -> SyncState | None:
    """What we know of the data of a responsive member."""
    links = [link for link in context.links.to(member.record.node_id) if link.native]
    sync = links[-1].sync("data") if links and member.responsive else None
    return None if sync is None or sync.root is None else sync


def _stuck_for(sync: SyncState) -> float:
    return max(_lasted(sync, sync.still_since), _lasted(sync, sync.failing_since))


def _lasted(sync: SyncState, since: float | None) -> float:
    return 0.0 if since is None else sync.compared_at - since
