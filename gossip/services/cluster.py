"""The members and tags of the cluster, and the health, metrics and history of this node."""

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from gossip.core.errors import EntryFault, WriteUnanswered
from gossip.core.health import Mark as Mark  # noqa: PLC0414  # for the interfaces
from gossip.core.health import Problem, by_kind
from gossip.core.members.member import Status
from gossip.core.members.tags import checked_name, checked_value
from gossip.core.stats import MemberFilter as MemberFilter  # noqa: PLC0414  # for the interfaces
from gossip.core.stats import MemberView, Overview
from gossip.runtime import registry
from gossip.runtime.history import Record
from gossip.runtime.instruments import Vitals
from gossip.runtime.ports import NodePort
from gossip.runtime.problems import process_problems
from gossip.services.dispatch import (
    ForgetRefused,
    NoEngine,
    UnknownMember,
    read,
    reading_port,
    serving_port,
    wait,
    write,
)
from gossip.services.validation import lifetime

_STATUSES: Final = (*Status, "all", "absent")
_LISTED: Final = tuple(status for status in Status if status is not Status.LOST)


class PeerCounts(msgspec.Struct, frozen=True):
    """The other members by status; `total` counts the inactive ones too."""

    total: int
    active: int
    suspected: int


class Health(msgspec.Struct, frozen=True, kw_only=True):
    """How well this node is connected."""

    status: str
    """`healthy`; `isolated`: no active peer; `degraded`: `overview.reasons` has any but
    `settings`; always while no worker responds."""
    peers: PeerCounts
    overview: Overview

    @property
    def reasons(self) -> tuple[str, ...]:
        """`overview.reasons`. This property and the next three match `gossipnode.client`."""
        return self.overview.reasons

    @property
    def total(self) -> int:
        return self.peers.total

    @property
    def active(self) -> int:
        return self.peers.active

    @property
    def suspected(self) -> int:
        return self.peers.suspected


class Readiness(msgspec.Struct, frozen=True):
    """Whether this node can serve, and why not."""

    ready: bool
    reasons: tuple[str, ...] = ()


async def atag(name: str, value: str, *, ttl: float | None = None) -> None:
    """Set a tag of this node, for `ttl` seconds or until the node as a whole stops.

    The node publishes changes at most once a second. To set the same value again renews the `ttl`,
    and sends nothing. While it lasts, the tag overrides one of the same name in `GOSSIP_TAGS`.
    Raises `EntryFault`, `WriteRefused("tags")` if all tags would take more than 1,024 bytes as
    JSON, `WriteUnanswered` and `NoEngine`.
    """
    checked = checked_name(name), checked_value(value), lifetime(ttl)
    port = serving_port()
    await write(port, port.tag(*checked))


def tag(name: str, value: str, *, ttl: float | None = None) -> None:
    """`atag` for threads."""
    wait("atag", lambda: atag(name, value, ttl=ttl), WriteUnanswered)


async def auntag(name: str) -> None:
    """Remove a tag that was set at run time. It is no error if this node has no such tag.

    Raises `WriteRefused("setting")` for a tag of `GOSSIP_TAGS`, and what `atag` raises.
    """
    port = serving_port()
    await write(port, port.tag(checked_name(name), None, None))


def untag(name: str) -> None:
    """`auntag` for threads."""
    wait("auntag", lambda: auntag(name), WriteUnanswered)


async def atags() -> dict[str, str]:
    """Return the tags of this node, ordered by name, with changes that it has yet to publish."""
    port = serving_port()
    return dict((await read(port, port.overview())).me.tags)


def tags() -> dict[str, str]:
    """`atags` for threads."""
    return wait("atags", atags)


async def amembers(
    status: str | None = None, *, tag: str | Iterable[str] | None = None
) -> list[MemberView]:
    """Return the other members, ordered by node id, or only those with this status.

    Only the statuses `lost` and `all` include lost members, which failed and may come back for
    three days. `absent` returns those that left gracefully in that time and are no longer listed.

    `tag` filters by tags: `"role=signer"`, `"role"` for any value, or several, which
    must all hold. It returns only active members unless `status` says otherwise, and this node
    too, so that every node returns the same list. Raises `EntryFault` for an unknown status or an
    impossible tag.
    """
    if status and status not in _STATUSES:
        choices = ", ".join(_STATUSES)
        raise EntryFault("status", f"`status` must be one of {choices}, not {status!r:.80}")
    if isinstance(tag, Mapping):
        # Iterating over it would drop the values.
        raise EntryFault("tag", '`tag` is "name=value" or a list of such texts, not a mapping')
    wanted = tuple(map(_parse_tag_filter, [tag] if isinstance(tag, str) else tag or ()))
    port = serving_port()
    return await read(port, _members(port, status or ("active" if wanted else None), wanted))


def members(
    status: str | None = None, *, tag: str | Iterable[str] | None = None
) -> list[MemberView]:
    """`amembers` for threads."""
    return wait("amembers", lambda: amembers(status, tag=tag))


async def find_members(wanted: MemberFilter) -> list[MemberView]:
    """Return some of the other members, ordered by node id. For the node's own interfaces."""
    port = serving_port()
    return await read(port, port.find_members(wanted))


async def ask_for_links() -> None:
    """Ask the members for their links; `amembers` returns them a moment later."""
    port = serving_port()
    await read(port, port.ask_for_links())


async def aforget(node_id: str) -> None:
    """Remove a member from the lists, the dial plans and the disks of all nodes.

    It comes back when it joins again. Nodes still dial bootstrap peers, because the operator named
    them. A legacy node is removed at this node only. Raises `UnknownMember`, `ForgetRefused`,
    `WriteUnanswered` and `NoEngine`.
    """
    port = serving_port()
    await write(port, _forget(port, node_id))


def forget(node_id: str) -> None:
    """`aforget` for threads."""
    wait("aforget", lambda: aforget(node_id), WriteUnanswered)


async def aoverview() -> Overview:
    """Return an overview of this node now."""
    port = serving_port()
    return await read(port, _overview(port))


def overview() -> Overview:
    """`aoverview` for threads."""
    return wait("aoverview", aoverview)


async def avitals() -> Vitals:
    """Return the runtime metrics of this node now: queues, journal, event loop."""
    port = serving_port()
    return await read(port, port.vitals())


def vitals() -> Vitals:
    """`avitals` for threads."""
    return wait("avitals", avitals)


async def ahistory(
    kind: str = "", before: int | None = None, limit: int | None = None
) -> list[Record]:
    """Return what happened to this node in the last days, the newest first.

    `kind`: the only kind to return; without it, all but `SAMPLE`. `before`: only records older than
    the one with this number. `limit`: the maximum number of records. Raises `EntryFault` for a
    negative limit. No kind is refused, since other releases record other kinds.
    """
    if limit is not None and limit < 0:
        raise EntryFault("limit", f"`limit` must not be negative, and is {limit}")
    port = serving_port()
    return await read(port, port.history(kind, before, limit))


def history(kind: str = "", before: int | None = None, limit: int | None = None) -> list[Record]:
    """`ahistory` for threads."""
    return wait("ahistory", lambda: ahistory(kind, before, limit))


async def ahealth() -> Health:
    """Return how well this node is connected. Cheap, because monitoring calls it often."""
    port = serving_port()
    return await read(port, _health(port))


def health() -> Health:
    """`ahealth` for threads."""
    return wait("ahealth", ahealth)


def ready() -> Readiness:
    """Return whether this node can serve. For any thread or event loop: it does not ask the node.

    Never raises: a missing engine is one of the reasons why not.
    """
    found = registry.running()
    if why := registry.why_given_up():
        return Readiness(ready=False, reasons=(Problem.JOURNAL.reason(why),))
    if found is None:
        return Readiness(ready=False, reasons=("no node runs in this process",))
    if registry.draining():
        return Readiness(ready=False, reasons=(Problem.STOPPING.reason(),))
    if found.port.ready:
        return Readiness(ready=True)
    return Readiness(ready=False, reasons=found.reasons or ("not serving",))


def stale_for() -> float:
    """Return the seconds since the node last reported its state; 0 in its own process.

    Reads still include all acknowledged writes, but may miss other changes since that report. Does
    not ask the node, like `ready`. Raises `NoEngine`.
    """
    return serving_port().stale_for


def mark(*, listing: bool = False) -> str | None:
    """Return why the last result may be stale or partial, for `Gossip-Stale`; else None.

    `listing`: whether that result lists keys. Does not ask the node, and never raises.
    """
    try:
        port = reading_port()
    except NoEngine:
        return None
    return port.stale or (Mark.PARTIAL if listing and port.partial else None)


async def _members(
    port: NodePort, status: str | None, tags: tuple[tuple[str, str | None], ...]
) -> list[MemberView]:
    if status == "absent":
        return MemberFilter(tags=tags).select(await port.absent())
    if status == "all" and not tags:
        return await port.members()
    statuses = _LISTED if status is None else None if status == "all" else (status,)
    wanted = MemberFilter(statuses=statuses, tags=tags)
    others = await port.find_members(wanted)
    if not tags:
        return others
    record = (await port.overview()).me
    me = MemberView(record=record, status="active", heartbeat_count=0, linked=False)
    return sorted([*others, *wanted.select([me])], key=lambda view: view.record.node_id)


def _parse_tag_filter(text: str) -> tuple[str, str | None]:
    """Split `name=value` or `name`, which asks for any value."""
    name, equals, value = checked_value(text).partition("=")
    return checked_name(name), value if equals else None


async def _forget(port: NodePort, node_id: str) -> None:
    if node_id == (await port.overview()).me.node_id:
        raise ForgetRefused(f"Member '{node_id}' is this node: stop it, and ask another one")
    wanted = MemberFilter(node_id=node_id)
    if not (views := await port.find_members(wanted) or wanted.select(await port.absent())):
        raise UnknownMember(node_id)
    found = views[0]
    # The link to a machine that lost its power stays open for a while.
    if found.linked and found.status not in ("suspected", "lost"):
        raise ForgetRefused(
            f"Member '{node_id}' is connected: stop it, and it is removed by itself"
        )
    await port.forget(node_id)


async def _overview(port: NodePort) -> Overview:
    now = await port.overview()
    # A web process may have another copy of a file than its worker.
    own = [problem for problem in process_problems() if problem not in now.reasons]
    if now.suspected > now.active > 0:
        counts = f"{now.suspected:,} members, against {now.active:,} active"
        own.append(Problem.SUSPECTED.reason(counts))
    return msgspec.structs.replace(now, reasons=(*now.reasons, *own)) if own else now


async def _health(port: NodePort) -> Health:
    now = await _overview(port)
    peers = PeerCounts(now.listed, now.active, now.suspected)
    return Health(status=_status(peers, now.reasons), peers=peers, overview=now)


def _status(peers: PeerCounts, reasons: tuple[str, ...]) -> str:
    # Without a worker, nobody knows whether the node has peers.
    if Problem.WORKER in by_kind(reasons):
        return "degraded"
    if peers.active == 0:
        return "isolated"
    # A rolling change of settings waits for `healthy` before it restarts the next process.
    return "degraded" if by_kind(reasons).keys() - {Problem.SETTINGS} else "healthy"
