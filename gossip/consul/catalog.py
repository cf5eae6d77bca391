"""Consul's catalog, health and agent API: members are its nodes, and their tags its services.

A tag whose value is a URL or `host:port` is an instance of the service with the tag's name. The tag
`NAME.tags` holds the Consul tags of that instance, as a JSON list or separated by commas.

A node in the minority cannot tell whether the others are down or it is cut off from them. If that
leaves a service without an instance, its last ones stay `passing`: otherwise a proxy would drop the
route. An error would keep the route too, but the survivor of two nodes would never serve again.
"""

import re
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractAsyncContextManager
from typing import ClassVar, Final, NamedTuple
from urllib.parse import urlsplit

import msgspec
from rest_framework.exceptions import ParseError

from gossip import services
from gossip.consul.base import DATACENTER, QueryView, UnsupportedFeature
from gossip.consul.blocking import Concerns
from gossip.services import Change, ChangeKind, MemberView
from gossip.services.cluster import Mark, MemberFilter, find_members, mark

_KINDS: Final = frozenset(ChangeKind) - {ChangeKind.DATA_SET, ChangeKind.DATA_DELETED}
_HEALTH: Final = {"active": "passing", "suspected": "critical"}
_SILENT: Final = ("suspected", "lost")
_SAME_FAILURE_WINDOW: Final = 60_000
"""Members that fell silent within this many milliseconds of the last one count as cut off together.
Earlier ones had failed for another cause."""
_PORTS: Final = {"http": 80, "ws": 80, "https": 443, "wss": 443}
_TRUE, _FALSE = {"", "1", "t", "true"}, {"0", "f", "false"}

_is_address = re.compile(r"[A-Za-z][\w+.-]*://\S+|(?:[\w.-]+|\[[\w:.]+\]):\d+", re.ASCII).fullmatch


class Instance(NamedTuple):
    """One service at one member."""

    member: MemberView
    name: str
    host: str
    port: int
    tags: list[str]
    status: str
    fault: str = ""
    """Why the instance is `critical`, whatever the status of its member."""

    @property
    def id(self) -> str:
        # Clients tell instances apart by it and by the name of the node, which may be shared.
        return f"{self.name}-{self.member.record.node_id[-12:]}"

    def service(self) -> dict[str, object]:
        return {
            "ID": self.id,
            "Service": self.name,
            "Tags": self.tags,
            "Address": self.host,
            "Port": self.port,
            "Meta": {},
            "Weights": {"Passing": 1, "Warning": 1},
        }

    def check(self) -> dict[str, object]:
        # With the address, because Traefik learns of changed instances by watching the checks.
        output = f"The node of {self.member.tags[self.name]} is {self.member.status}"
        return {
            "Node": self.member.record.called,
            "CheckID": f"service:{self.id}",
            "Name": "Gossip membership",
            "Status": self.status,
            "Output": self.fault or output,
            "ServiceID": self.id,
            "ServiceName": self.name,
            "ServiceTags": self.tags,
        }


class CatalogView(QueryView):
    """A query about the active and the suspected members, this node included."""

    def render(self) -> object:
        raise NotImplementedError

    def watch(self) -> AbstractAsyncContextManager[services.Watch]:
        return services.watch(kinds=_KINDS)

    async def read_others(self) -> list[MemberView]:
        """Return the other members that the body may show."""
        return await services.amembers("all")

    async def body(self) -> AsyncIterator[bytes]:
        self.others, self.in_minority = await self.read_others(), mark() == Mark.MINORITY
        self.silent = await find_members(MemberFilter(statuses=_SILENT)) if self.in_minority else []
        record = (await services.aoverview()).me
        self.me = MemberView(record=record, status="active", heartbeat_count=0, linked=False)
        yield msgspec.json.encode(self.render(), order="deterministic")

    def members(self) -> list[MemberView]:
        listed = (member for member in (self.me, *self.others) if member.status in _HEALTH)
        return sorted(listed, key=lambda member: member.record.node_id)

    def instances(self) -> list[Instance]:
        """Return the instances of the service in the path, if any, with all tags of the query."""
        name = self.kwargs.get("name")
        tags = {tag.lower() for tag in self.request.GET.getlist("tag") if tag}
        found = list(_instances(self.members(), name))
        if self.in_minority:
            served = {each.name for each in found if each.status == "passing"}
            last = (
                each for each in _instances(_cut_off(self.silent), name) if each.name not in served
            )
            kept = {each.id: each._replace(status="passing") for each in last if not each.fault}
            found = [*(each for each in found if each.id not in kept), *kept.values()]
        return [each for each in found if tags <= {tag.lower() for tag in each.tags}]


class ServicesView(CatalogView):
    def render(self) -> object:
        found: dict[str, set[str]] = {}
        for instance in self.instances():
            found.setdefault(instance.name, set()).update(instance.tags)
        return found


class OneServiceView(CatalogView):
    """A query about the service in the path. Other members cost it nothing."""

    async def read_others(self) -> list[MemberView]:
        return await find_members(MemberFilter(tags=((self.kwargs["name"], None),)))

    def concerns(self) -> Concerns:
        name, members = self.kwargs["name"], [self.me, *self.others]
        # A change has only the new tags, so it does not show that this one was removed.
        offering = {member.node_id for member in members if name in member.tags}
        statuses = {each.member.status for each in _instances(members, name) if not each.fault}
        # Then the status of any member may decide whether the last instances are kept.
        all_silent = "active" not in statuses and not statuses.isdisjoint(_SILENT)

        def concerns(change: Change) -> bool:
            return (
                name in (change.tags or ())
                or change.subject in offering
                or (all_silent and change.kind is not ChangeKind.PEER_UPDATED)
            )

        return concerns


class ServiceView(OneServiceView):
    parameters: ClassVar = {"GET": {"tag"}}

    def render(self) -> object:
        return [
            _node(each.member)
            | {
                "ServiceName" if field == "Service" else f"Service{field}": value
                for field, value in each.service().items()
            }
            for each in self.instances()
        ]


class ServiceHealthView(OneServiceView):
    parameters: ClassVar = {"GET": {"tag", "passing"}}

    def render(self) -> object:
        passing = self.request.GET.get("passing", "false").lower()
        if passing not in _TRUE | _FALSE:
            raise ParseError("`passing` must be true or false")
        return [
            {"Node": _node(each.member), "Service": each.service(), "Checks": [each.check()]}
            for each in self.instances()
            if each.status == "passing" or passing in _FALSE
        ]


class ChecksView(CatalogView):
    def render(self) -> object:
        state = self.kwargs["state"]
        return [each.check() for each in self.instances() if state in {"any", each.status}]


class NodesView(CatalogView):
    def render(self) -> object:
        return [_node(member) for member in self.members()]


class MembersView(CatalogView):
    parameters: ClassVar = {"GET": {"segment"}}

    def render(self) -> object:
        # `consul members` asks for all.
        if self.request.GET.get("segment", "") not in {"", "_all"}:
            raise UnsupportedFeature("network segments")
        return [_agent(member) for member in self.members()]


class ThisNodeView(CatalogView):
    """A query that shows no other member."""

    async def read_others(self) -> list[MemberView]:
        # Nobody, but it waits for the first dials like every other query.
        return await find_members(MemberFilter(statuses=()))


class SelfView(ThisNodeView):
    def render(self) -> object:
        record = self.me.record
        config = {"Datacenter": DATACENTER, "NodeName": record.called, "NodeID": record.node_id}
        return {"Config": config, "Member": _agent(self.me), "Meta": {}}


class LeaderView(ThisNodeView):
    """A cluster has no leader. Tools wait for one, so a node that can serve names itself."""

    def render(self) -> object:
        return urlsplit(self.me.record.api_endpoint or "").netloc or self.me.record.called


def _cut_off(silent: list[MemberView]) -> list[MemberView]:
    """Return the members that fell silent last."""
    last = max((member.silent_since or 0 for member in silent), default=0)
    return [
        member for member in silent if (member.silent_since or 0) >= last - _SAME_FAILURE_WINDOW
    ]


def _instances(members: list[MemberView], only: str | None) -> Iterator[Instance]:
    for member in members:
        status = _HEALTH.get(member.status, "critical")
        for name, value in sorted(member.tags.items()):
            if only in {None, name} and not name.endswith(".tags") and (found := _address(value)):
                if (tags := _consul_tags(member.tags.get(f"{name}.tags", ""))) is not None:
                    yield Instance(member, name, *found, tags, status)
                else:
                    # With only some of its tags, a proxy might serve it without authentication.
                    fault = f"The tag {name}.tags is not a JSON list of strings"
                    yield Instance(member, name, *found, [], "critical", fault)


def _consul_tags(text: str) -> list[str] | None:
    """Return the items of a JSON list or of a list with commas; None for a broken JSON list."""
    tags = [tag for tag in map(str.strip, text.split(",")) if tag]
    if not (tags and tags[0].startswith("[")):
        return tags
    try:
        return msgspec.json.decode(text, type=list[str])
    except msgspec.DecodeError:
        # In `[blue],v2` the brackets belong to a tag. In `['a=b']` they were meant for a list.
        return tags if re.fullmatch(r"\[[^'\"=]*\]", tags[0]) else None


def _address(text: str | None) -> tuple[str, int] | None:
    """Return host and port of a URL or of `host:port`; the port is 0 if a URL implies none."""
    if text is None or not _is_address(text):
        return None
    try:
        url = urlsplit(text if "://" in text else f"//{text}")
        return (url.hostname, url.port or _PORTS.get(url.scheme, 0)) if url.hostname else None
    except ValueError:
        return None


def _endpoint(member: MemberView) -> tuple[str, int]:
    record = member.record
    return _address(record.api_endpoint) or _address(record.gossip_endpoint) or ("", 0)


def _node(member: MemberView) -> dict[str, object]:
    return {
        "ID": member.record.node_id,
        "Node": member.record.called,
        "Address": _endpoint(member)[0],
        "Datacenter": DATACENTER,
    }


def _agent(member: MemberView) -> dict[str, object]:
    host, port = _endpoint(member)
    return {
        "Name": member.record.called,
        "Addr": host,
        "Port": port,
        "Tags": {**member.tags, "dc": DATACENTER},
        # Serf's numbers for alive and failed.
        "Status": 1 if member.status == "active" else 4,
    }
