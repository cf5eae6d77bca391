"""The health reason about lost members: their names, and since when they are lost."""

from collections.abc import Iterator
from datetime import UTC, datetime

from gossip.core.members.member import Member, Status
from gossip.core.members.member_list import MemberList
from gossip.core.naming import abbreviate


def reasons(table: MemberList) -> Iterator[str]:
    """One reason while members are lost. It names the latest first."""
    lost = sorted(table.with_status(Status.LOST), key=lambda member: -member.silent_since)
    if lost:
        yield f"lost: {abbreviate(lost, _named)}"


def _named(member: Member) -> str:
    since = datetime.fromtimestamp(member.silent_since / 1000, UTC)
    return f"{member.record.called} since {since:%Y-%m-%dT%H:%M:%SZ}"
