"""Creates and validates the snapshot of the cluster's status that the worker saves in the cache.

The cached value may have been written by another release, or by something other than a node. It is
shown in web pages and metrics, so `parse` accepts only values that are safe to display.
"""

import json
from typing import Any, Final

import msgspec

from gossip.core.limits import Limits
from gossip.core.members.addresses import api_url, gossip_url
from gossip.core.members.record import PeerRecord
from gossip.core.roster.member import Status
from gossip.core.stats import MemberView, Overview
from gossip.rpc.protocol import decode_counter
from gossip.runtime.instruments import Distribution, Vitals
from gossip.runtime.interfaces import NodeInterface
from gossip.runtime.timers import instant
from gossip.version import __version__

MAX_NUMBER: Final = 2**63
"""The limit for numbers in a snapshot, to avoid float overflows. No real counter reaches it."""
MAX_TIME: Final = 2**47
"""The limit for timestamps, in milliseconds. It is in the year 6429; Python's dates end at 9999."""

KEPT_PER_MEMBER: Final = 0.1
"""How long a cached member list is reused, in seconds per member: 10 seconds for 100 members.

The list is refreshed sooner if a member's status or tags change, so only its counters and
connection details become outdated. The interval grows with the cluster, so that refreshing a longer
list doesn't cost more per second.
"""

_LIMITS: Final = Limits()
_STATUSES: Final = frozenset(map(str, Status))


class ClusterSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """The results of `NodeInterface.overview`, `vitals` and `members` at one point in time."""

    release: str
    at: int
    """When the snapshot was taken, as Unix time in milliseconds by the worker's clock."""
    overview: Overview
    vitals: Vitals
    members: list[MemberView]


def members_outdated(then: Overview, now: Overview, age: float) -> bool:
    """Return True if a member list that was fetched `age` seconds ago needs to be refreshed.

    `then` is the overview from just before the list was fetched, and `now` is the current overview.
    """
    changed = (then.members_root, then.by_status) != (now.members_root, now.by_status)
    return changed or age >= KEPT_PER_MEMBER * (now.listed + now.lost)


class EncodedMembers:
    """A member list encoded as JSON once, so that it can be cached repeatedly without re-encoding.

    Reading it back from the cache returns an ordinary list.
    """

    def __init__(self, members: list[MemberView]) -> None:
        self.json = msgspec.json.encode(members)

    def __reduce__(self) -> tuple[object, ...]:
        # Django's local-memory cache pickles its values. Make this object unpickle as a plain list.
        return json.loads, (self.json,)


async def take(node: NodeInterface, members: EncodedMembers | None = None) -> dict[str, Any]:
    """Return a current snapshot as built-in types that share no mutable state with the node.

    If `members` is given, it is used instead of the current member list. It becomes a plain list
    only when the snapshot is read back from the cache.
    """
    snapshot = ClusterSnapshot(
        release=__version__,
        at=instant().wall,
        overview=await node.overview(),
        vitals=await node.vitals(),
        members=await node.members() if members is None else [],
    )
    plain: dict[str, Any] = msgspec.to_builtins(snapshot)
    return plain if members is None else plain | {"members": members}


def is_foreign(plain: object) -> bool:
    """Return True if this is a snapshot that another release has written."""
    return isinstance(plain, dict) and plain.get("release") != __version__


def parse(plain: object) -> ClusterSnapshot:
    """Validate and convert the result of `take`. Raises `ValueError` or `RecursionError`."""
    if is_foreign(plain):
        raise ValueError(
            f"The cluster snapshot in Redis wasn't written by gossipnode {__version__}, so it is"
            " ignored. Run the same version in all processes of this node."
        )
    snapshot = msgspec.convert(plain, ClusterSnapshot, dec_hook=decode_counter)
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
        raise ValueError(
            "The cluster snapshot in Redis has impossible values, so it is ignored. Check that no"
            " other program writes to the keys under GOSSIP_REDIS_PREFIX."
        )
    return snapshot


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
