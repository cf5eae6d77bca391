"""The changes that watchers see when a test changes or resets its node."""

from collections.abc import Iterator, Mapping

from gossip.core.effects import Notice, NoticeKind
from gossip.core.members.member import Status
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberView

_KINDS: Mapping[str, NoticeKind] = {
    Status.ACTIVE: NoticeKind.PEER_JOINED,
    Status.SUSPECTED: NoticeKind.PEER_SUSPECTED,
    Status.INACTIVE: NoticeKind.PEER_LEFT,
    Status.LOST: NoticeKind.PEER_REMOVED,
}


def of_entries(before: Mapping[str, Entry], after: Mapping[str, Entry]) -> Iterator[Entry]:
    """Yield the new entry of each key that changed; a tombstone for a key that is gone."""
    for key, entry in before.items():
        if key not in after and not entry.deleted:
            yield Entry(key, entry.version, None)
    for key, entry in after.items():
        if before.get(key) != entry:
            yield entry


def of_members(
    before: Mapping[str, MemberView], after: Mapping[str, MemberView]
) -> Iterator[Notice]:
    """Yield a notice for each member whose status or tags changed."""
    for node_id in sorted(before.keys() | after.keys()):
        was, now = before.get(node_id), after.get(node_id)
        tags = (now or before[node_id]).tags
        if (kind := _kind(_status(was), _status(now))) is not None:
            yield Notice(kind, node_id, tags=tags)
        elif was is not None and was.tags != tags:
            yield Notice(NoticeKind.PEER_UPDATED, node_id, tags=tags)


def _status(view: MemberView | None) -> str:
    # Lists leave out lost members by default, so a member that is not listed counts as lost.
    return Status.LOST if view is None else view.status


def _kind(was: str, is_now: str) -> NoticeKind | None:
    if was == is_now or {was, is_now} == {Status.INACTIVE, Status.LOST}:
        return None
    if (was, is_now) == (Status.SUSPECTED, Status.ACTIVE):
        return NoticeKind.PEER_REFUTED
    return _KINDS[is_now]
