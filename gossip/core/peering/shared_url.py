"""Warns while another active member announces this node's public URL.

This usually means that one node's settings were copied to another machine. Both nodes keep working
over the connections that they open, but the URL leads other nodes to only one of them.
"""

from collections.abc import Iterator
from typing import Final

from gossip.core.health import Problem
from gossip.core.helpers.abbreviation import abbreviate
from gossip.core.helpers.bounded import BoundedDict
from gossip.core.machine.context import Context
from gossip.core.machine.effects import NoticeKind
from gossip.core.members import addresses
from gossip.core.roster.member import Member, Status
from gossip.core.roster.member_list import MemberList

_UNCONNECTED_FOR: Final = 60.0
"""How many seconds a member that we aren't connected to must stay active before we warn about it.

Such a member may be a crashed node that this node has replaced. It stays active until the cluster
detects the crash.
"""
_MAX_LOGGED_MEMBERS: Final = 100
"""How many members to remember, so that each is logged only once."""


class SharedUrl:
    """Reports the members that have this node's URL, in the health check and in the log."""

    def __init__(self, context: Context, table: MemberList) -> None:
        self._context = context
        self._table = table
        url = context.config.gossip_endpoint
        # Nodes on different machines may all have the default URL, whose host is `localhost`.
        self._url = None if url is None or addresses.names_loopback(url) else url
        self._logged = BoundedDict[str, None](_MAX_LOGGED_MEMBERS)

    def tick(self) -> None:
        """Log a warning for each member that is newly found at our URL. Called once a second."""
        for member in self._members():
            record = member.record
            if record.node_id not in self._logged:
                self._logged[record.node_id] = None
                detail = self._explain([member])
                self._context.notice(NoticeKind.SHARED_URL, record.node_id, detail, record.called)

    def reasons(self) -> Iterator[str]:
        """Yield a health warning if any active member announces our URL."""
        if members := self._members():
            yield Problem.SHARED_URL.reason(self._explain(members))

    def _members(self) -> list[Member]:
        if self._url is None:
            return []
        known_before = self._context.now.monotonic - _UNCONNECTED_FOR
        return [
            member
            for member in self._table.at(self._url)
            if member.status is Status.ACTIVE
            and (member.responsive or member.since <= known_before)
        ]

    def _explain(self, members: list[Member]) -> str:
        names = abbreviate(members, lambda member: member.record.called)
        return (
            f"This node's GOSSIP_PUBLIC_URL, {self._url}, is also announced by {names}."
            " Set GOSSIP_PUBLIC_URL on each node to that node's own address."
        )
