"""The snapshot of the cluster that the worker leaves in the cache, and its validation.

What a process reads there may be of another release, or of no node at all. It reaches pages and
metrics, so `parse` accepts only what they can show.
"""

import json
from collections import Counter
from typing import Any, Final, get_origin

import msgspec

from gossip.core.limits import Limits
from gossip.core.members.member import Status
from gossip.core.members.record import PeerRecord
from gossip.core.stats import MemberView, Overview
from gossip.core.wire.addresses import api_url, gossip_url
from gossip.runtime.instruments import Distribution, Vitals
from gossip.runtime.ports import NodePort
from gossip.runtime.timers import instant
from gossip.version import __version__

MAX_NUMBER: Final = 2**63
"""No counter gets there, and arithmetic with smaller numbers does not overflow a float."""
MAX_TIME: Final = 2**47
"""Milliseconds: the year 6429. Python's dates end with 9999."""

KEPT_PER_MEMBER: Final = 0.1
"""If no status or tag has changed, a list of members is reused for this many seconds per member.
Only its counters and links age meanwhile, and an idle second then costs the same in a cluster of
any size."""

_LIMITS: Final = Limits()
_STATUSES: Final = frozenset(map(str, Status))


class ClusterSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """The results of three methods of `NodePort`, under their names, at one instant."""

    release: str
    at: int
    """Milliseconds of the worker's wall time."""
    overview: Overview
    vitals: Vitals
    members: list[MemberView]


def members_outdated(then: Overview, now: Overview, age: float) -> bool:
    """Whether a list of members is outdated that was read `age` seconds ago, after `then`."""
    changed = (then.members_root, then.by_status) != (now.members_root, now.by_status)
    return changed or age >= KEPT_PER_MEMBER * (now.listed + now.lost)


class EncodedMembers:
    """The members as JSON, so that a cache stores them again without encoding each of them.

    Whoever reads the cache gets a plain list.
    """

    def __init__(self, members: list[MemberView]) -> None:
        self.json = msgspec.json.encode(members)

    def __reduce__(self) -> tuple[object, ...]:
        # Django's cache in memory pickles its values.
        return json.loads, (self.json,)


async def take(port: NodePort, members: EncodedMembers | None = None) -> dict[str, Any]:
    """Return the present snapshot as plain data, which shares nothing with the node.

    `members` stand in for the present ones; such a snapshot is plain once it has passed a cache.
    """
    snapshot = ClusterSnapshot(
        release=__version__,
        at=instant().wall,
        overview=await port.overview(),
        vitals=await port.vitals(),
        members=await port.members() if members is None else [],
    )
    plain: dict[str, Any] = msgspec.to_builtins(snapshot)
    return plain if members is None else plain | {"members": members}


def parse(plain: object) -> ClusterSnapshot:
    """Return the snapshot that `take` gave. Raises `ValueError`, and `RecursionError`."""
    if not isinstance(plain, dict) or plain.get("release") != __version__:
        raise ValueError("the view in the cache is not of this release")
    snapshot = msgspec.convert(plain, ClusterSnapshot, dec_hook=_counter)
    if not (
        len(snapshot.members) <= _LIMITS.members
        and _has_valid_numbers(plain)
        and _has_valid_times(snapshot)
        and all(member.status in _STATUSES for member in snapshot.members)
        and all(
            map(_has_valid_urls, (snapshot.overview.me, *(it.record for it in snapshot.members)))
        )
        and all(map(_has_all_buckets, (snapshot.vitals.loop_lag, snapshot.vitals.commits)))
    ):
        raise ValueError("the view in the cache has impossible values")
    return snapshot


def _counter(kind: type, value: object) -> Counter[str]:
    if Counter not in {kind, get_origin(kind)}:
        raise NotImplementedError(kind)
    return Counter(msgspec.convert(value, dict[str, int]))


def _has_valid_numbers(plain: object) -> bool:
    if isinstance(plain, dict):
        return all(map(_has_valid_numbers, plain.values()))
    if isinstance(plain, list | tuple):
        return all(map(_has_valid_numbers, plain))
    return not isinstance(plain, int | float) or abs(plain) < MAX_NUMBER


def _has_valid_times(snapshot: ClusterSnapshot) -> bool:
    now = snapshot.overview
    times = [
        snapshot.at,
        now.started,
        now.last_updated,
        now.me.last_seen,
        now.stats.last_gossip_time,
    ]
    times.append(snapshot.vitals.standby_since)
    for member in snapshot.members:
        times += member.silent_since, member.record.last_seen
    return all(0 <= (time or 0) < MAX_TIME for time in times)


def _has_valid_urls(record: PeerRecord) -> bool:
    """Whether the URLs of a record are safe for pages to link to."""
    gossip, api = record.gossip_endpoint, record.api_endpoint
    return (not gossip or gossip_url(gossip, _LIMITS) is not None) and (
        not api or api_url(api, _LIMITS) is not None
    )


def _has_all_buckets(durations: Distribution) -> bool:
    return len(durations.counts) == len(durations.bounds) + 1
