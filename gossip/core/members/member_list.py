"""The member list: queries by id and status, and the notices and stored rows for each change."""

from collections.abc import Iterator
from datetime import UTC, datetime

import msgspec

from gossip.core.abbreviation import abbreviate
from gossip.core.context import Context
from gossip.core.effects import Notice, NoticeKind, StorePeer
from gossip.core.members.member import Member, Status, Verdict
from gossip.core.members.tags import notify_change
from gossip.core.replica.entries import Entry
from gossip.core.wire.encoding import encode_entry

_LOST_LATELY = 600.0
"""Seconds for which a lost member counts as part of the cluster. After that it may be replaced."""


class MemberList:
    """All other members. Its subclass `MemberTable` changes it."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._config = context.config
        self._members: dict[str, Member] = {}
        self._of_status: dict[Status, list[Member]] = {}
        """Results of `with_status` since the last change."""
        self._native: list[Member] | None = None

    def __iter__(self) -> Iterator[Member]:
        return iter(list(self._members.values()))

    def __len__(self) -> int:
        return len(self._members)

    def get(self, node_id: str) -> Member | None:
        """The member of this id, whatever its status."""
        return self._members.get(node_id)

    def active(self) -> list[Member]:
        """The members that seem to be alive. The list is shared."""
        return self.with_status(Status.ACTIVE)

    def with_status(self, status: Status) -> list[Member]:
        """The members of this status. The list is shared."""
        found = self._of_status.get(status)
        if found is None:
            found = [member for member in self._members.values() if member.status is status]
            self._of_status[status] = found
        return found

    def native(self) -> list[Member]:
        """The native members that seem to be alive. The list is shared."""
        if self._native is None:
            self._native = [member for member in self.active() if member.record.native]
        return self._native

    def silent(self) -> list[Member]:
        """The members that are suspected or lost."""
        return self.with_status(Status.SUSPECTED) + self.with_status(Status.LOST)

    def in_minority(self) -> bool:
        """Whether half of the cluster has fallen silent lately, or all members but this node."""
        if not (silent := self.silent()):
            return False
        since = self._context.now.wall - (self._config.cleanup_timeout + _LOST_LATELY) * 1000
        lately = sum(member.silent_since >= since for member in silent)
        return lately > len(self.active()) or not self._context.links.best()

    # How far an update travels

    def linked_to_all(self) -> bool:
        """Whether we have a link to every member that seems to be alive."""
        linked = self._context.links.linked
        return all(linked(member.record.node_id) for member in self.active())

    def full_hops(self) -> int:
        """The hops of an update that starts at this node: 0 while we are linked to every member.

        If the network loses many packets, one of our links is always slow, so others forward it
        nevertheless.
        """
        if self.linked_to_all() and self._context.now.monotonic >= self._context.lossy_until:
            return 0
        return self._most_hops()

    def _most_hops(self) -> int:
        config = self._config
        return config.hops_left(max(config.max_ttl, len(self.active()).bit_length() + 2))

    # Changes

    def _clear_caches(self) -> None:
        """Drop cached lists: a status changed, or a record of another kind took over."""
        self._of_status.clear()
        self._native = None

    def _changed(self, member: Member, why: str) -> None:
        """Emit a notice if the status or the tags of a member have changed."""
        self._notify_status(member, why)
        before, member.notified_tags = member.notified_tags, member.record.tags
        if before is not None:
            notify_change(self._context, before, member.record)

    def _notify_status(self, member: Member, why: str) -> None:
        before, after = member.notified_status, member.status
        if after is before:
            return
        member.notified_status = after
        self._clear_caches()
        node_id, url = member.record.node_id, member.record.gossip_endpoint or "no endpoint"
        detail = f"{why} ({url})" if why else url
        match before, after:
            case Status.SUSPECTED, Status.ACTIVE:
                kind, detail = NoticeKind.PEER_REFUTED, why
            case _, Status.ACTIVE:
                kind, detail = NoticeKind.PEER_JOINED, url
            case _, Status.SUSPECTED:
                kind = NoticeKind.PEER_SUSPECTED
            case None, _:
                # It was gone before we learned of it: nothing to report.
                return
            case _, Status.INACTIVE:
                forgotten = member.record.left is None
                kind = NoticeKind.PEER_LEFT
                detail = f"it was forgotten, or is a legacy node now ({url})" if forgotten else url
            case _:
                kind = NoticeKind.PEER_REMOVED
        self._context.emit(Notice(kind, node_id, detail, member.record.called, member.record.tags))

    def _store(self, member: Member, row: Entry | None = None) -> None:
        """Store the address and the row of a member for the next start.

        A loopback address that another machine named is not stored: the next start would dial it.
        """
        record = member.record
        if member.url is not None:
            silent = row is not None and row.version % 4 != Verdict.ALIVE
            text = None if row is None else encode_entry(row).decode()
            at = member.last_seen if silent else self._context.now.wall
            seen = msgspec.structs.replace(record, last_seen=at, row=text)
            self._context.emit(StorePeer(seen))


def reasons(table: MemberList) -> Iterator[str]:
    """One reason while members are lost. It names the latest first."""
    lost = sorted(table.with_status(Status.LOST), key=lambda member: -member.silent_since)
    if lost:
        yield f"lost: {abbreviate(lost, _describe_lost)}"


def _describe_lost(member: Member) -> str:
    since = datetime.fromtimestamp(member.silent_since / 1000, UTC)
    return f"{member.record.called} since {since:%Y-%m-%dT%H:%M:%SZ}"
