"""Checks whether our data matches the peers' data, for the health check and the status page.

While clients are writing, two root hashes are rarely equal, because some entries are always in
transit. So a difference is reported only if neither node's data is changing, or if our pulls keep
failing.
"""

from collections.abc import Iterator

from gossip.core.health import Problem
from gossip.core.helpers.abbreviation import abbreviate
from gossip.core.helpers.durations import describe_duration
from gossip.core.machine.context import Context
from gossip.core.machine.links import SyncState
from gossip.core.roster.member import Member
from gossip.core.roster.member_list import MemberList

_IN_FLIGHT = 10.0
"""If our data has differed from a peer's for fewer seconds than this, we assume that the cause is
writes that are still in transit.
"""
WARN_AFTER = 120.0
"""The health check warns if our data differs from a peer's for this many seconds without progress.
With the default gossip interval, anti-entropy has normally run at least twice by then.
"""


def same_data(context: Context, member: Member) -> bool | None:
    """Return whether a member has our data, ignoring entries in transit, or None if unknown."""
    sync = _sync(context, member)
    if sync is None:
        return None
    if _duration(sync, sync.differs_since) < _IN_FLIGHT:
        return True
    return False if _stuck_for(sync) >= _IN_FLIGHT else None


def reasons(context: Context, table: MemberList) -> Iterator[str]:
    """Yield a health warning if syncing with a peer has been stuck for `WARN_AFTER` seconds."""
    members = filter(None, (table.get(link.peer or "") for link in context.links.native()))
    differing = [
        member.record.called
        for member in members
        if (sync := _sync(context, member)) is not None and _stuck_for(sync) >= WARN_AFTER
    ]
    if differing:
        names = abbreviate(differing, str)
        yield Problem.DIFFERS.reason(
            f"This node's data has differed from the data of {names} for more than"
            f" {describe_duration(WARN_AFTER)}. Look for input_refused warnings in the nodes'"
            " logs."
        )


def _sync(context: Context, member: Member) -> SyncState | None:
    """Return the state of the comparison between our data and this member's data.

    Return None if there is nothing to compare: the member is disconnected, is unresponsive, is a
    legacy node, or hasn't sent a root hash yet.
    """
    links = [link for link in context.links.to(member.record.node_id) if link.native]
    sync = links[-1].sync("data") if links and member.responsive else None
    return None if sync is None or sync.root is None else sync


def _stuck_for(sync: SyncState) -> float:
    return max(_duration(sync, sync.still_since), _duration(sync, sync.failing_since))


def _duration(sync: SyncState, since: float | None) -> float:
    return 0.0 if since is None else sync.compared_at - since
