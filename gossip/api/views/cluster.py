"""Views of the cluster: members, tags, and the counters, health and history of this node.

`/gossip/peers?format=prometheus` lists the members as targets for the HTTP service discovery of
Prometheus: https://prometheus.io/docs/prometheus/latest/http_sd/.
"""

import asyncio
import re
from collections.abc import Iterable, Sequence
from typing import Any, ClassVar, Final
from urllib.parse import unquote, urlsplit

from django.conf import settings
from django.http.response import HttpResponseBase
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.serializers import Serializer

from gossip import services
from gossip.api import parsers, serializers
from gossip.api.permissions import AccessLevel, require_right, rights_of
from gossip.api.responses import success
from gossip.api.views.base import NodeView
from gossip.core.health import Problem, kind_of
from gossip.core.members.record import NATIVE
from gossip.core.stats import MemberView

SERIALIZE_STEP: Final = 250
"""Objects of a list that are serialised before the view yields to the event loop."""

# RFC 9745: the old requests are deprecated since 2026-11-22.
_DEPRECATED = "@1795305600"

_META: Final = "__meta_gossip_"
_WITH_METRICS: Final = frozenset({NATIVE, "gx1"})
"""Nodes of version 0.1 count as legacy nodes, but have metrics."""
_PORTS: Final = {"http": 80, "https": 443}

_not_in_label = re.compile("[^A-Za-z0-9_]").sub


class PeersView(NodeView):
    """`/gossip/peers`."""

    needs: ClassVar = {"GET": AccessLevel.READ}
    query = serializers.PeersQuerySerializer()
    serializer = serializers.PeerSerializer()

    async def get(self, request: Request) -> Response:
        """This node, then the active members."""
        query = self.query.read(request)
        tags, for_prometheus = query.get("tag", ()), query.get("format") == "prometheus"
        members = await _members(query.get("status", "all" if for_prometheus else "active"), tags)
        if for_prometheus:
            if "status" not in query:
                # A silent member stays a target, or no alert could say that it is down.
                members = [member for member in members if member.status != "inactive"]
            return Response(target_groups(members))
        return Response({"success": True, "peers": await _many(self.serializer, members)})


class PeerView(NodeView):
    """`/gossip/peers/:id`."""

    needs: ClassVar = {"DELETE": AccessLevel.WRITE_ALL}

    async def delete(self, request: Request, id: str) -> Response:  # noqa: A002  (as in the path)
        """Forget a member that will not come back."""
        node_id = parsers.key_in_path(request, id)
        await services.aforget(node_id)
        return Response({"success": True, "message": f"Member '{node_id}' forgotten"})


class TagsView(NodeView):
    """`/gossip/tags`."""

    needs: ClassVar = {"GET": AccessLevel.READ}
    checks_data_options = True

    async def get(self, _request: Request) -> HttpResponseBase:
        """The tags of this node."""
        return success(tags=await services.atags())


class TagView(NodeView):
    """`/gossip/tags/:name`."""

    needs: ClassVar = {"PUT": AccessLevel.TAGS, "DELETE": AccessLevel.TAGS}
    parameters: ClassVar = {"PUT": ("ttl",)}

    async def put(self, request: Request, name: str) -> HttpResponseBase:
        """Set a tag of this node: the body is its value."""
        ttl = parsers.write_options(request).lifetime
        parsers.refuse_conditions(request, "A tag takes no condition")
        name = parsers.key_in_path(request, name)
        require_right(request, "tags", name)
        await services.atag(name, parsers.text(request), ttl=ttl)
        return success(message=f"Tag '{name}' set")

    async def delete(self, request: Request, name: str) -> HttpResponseBase:
        """Remove a tag of this node."""
        parsers.refuse_conditions(request, "A tag takes no condition")
        name = parsers.key_in_path(request, name)
        require_right(request, "tags", name)
        await services.auntag(name)
        return success(message=f"Tag '{name}' removed")


class StatsView(NodeView):
    """`/gossip/stats`."""

    needs: ClassVar = {"GET": AccessLevel.READ}
    serializer = serializers.StatsSerializer()

    async def get(self, _request: Request) -> Response:
        """Counters."""
        health = await services.ahealth()
        counters = serializers.StatsSource(health.overview, health.peers, services.watch_counts())
        return Response({"success": True, "stats": self.serializer.to_representation(counters)})


class HealthView(NodeView):
    """`/gossip/health`."""

    needs: ClassVar = {"GET": AccessLevel.READ}
    serializer = serializers.HealthSerializer()

    async def get(self, request: Request) -> Response:
        """The health of this node."""
        health = self.serializer.to_representation(await services.ahealth())
        if rights_of(request).scope is not None:
            health["reasons"] = list(map(_without_keys, health["reasons"]))
        return Response({"success": True, "health": health})


class HistoryView(NodeView):
    """`/gossip/history`."""

    needs: ClassVar = {"GET": AccessLevel.READ_ALL}
    query = serializers.HistoryQuerySerializer()
    serializer = serializers.RecordSerializer()

    async def get(self, request: Request) -> Response:
        """What happened to this node in the last days, the newest first."""
        records = await services.ahistory(**self.query.read(request))
        return Response({"success": True, "history": await _many(self.serializer, records)})


class OldPeersView(NodeView):
    """`/p2p/peers`, deprecated."""

    needs: ClassVar = {"GET": AccessLevel.READ}
    serializer = serializers.OldPeerSerializer()

    async def get(self, _request: Request) -> Response:
        """Active members."""
        peers = await _many(self.serializer, await services.amembers("active"))
        return Response({"success": True, "peers": peers}, headers=_deprecated("/gossip/peers"))


class OldStatsView(NodeView):
    """`/p2p/stats`, deprecated."""

    needs: ClassVar = {"GET": AccessLevel.READ}
    serializer = serializers.OldStatsSerializer()

    async def get(self, _request: Request) -> Response:
        """Counters."""
        counters = {"overview": await services.aoverview(), "port": settings.GOSSIP.port}
        stats = self.serializer.to_representation(counters)
        return Response({"success": True, "stats": stats}, headers=_deprecated("/gossip/stats"))


async def _many(serializer: Serializer[Any], objects: Sequence[object]) -> list[dict[str, Any]]:
    """Serialise a list in steps: `many=True` would block the node's event loop to the end."""
    data: list[dict[str, Any]] = []
    for start in range(0, len(objects), SERIALIZE_STEP):
        if start:
            await asyncio.sleep(0)
        data += map(serializer.to_representation, objects[start : start + SERIALIZE_STEP])
    return data


async def _members(status: str, tags: Sequence[str]) -> list[MemberView]:
    """Return the members with this status and these tags; this node is the first, if it is one."""
    members = await services.amembers(status, tag=tags)
    if status not in {"active", "all"}:
        return members
    me = await _this_node()
    others = [member for member in members if member.record.node_id != me.record.node_id]
    # Only a search by tags finds this node too.
    return others if tags and len(others) == len(members) else [me, *others]


async def _this_node() -> MemberView:
    overview = await services.aoverview()
    return MemberView(
        record=overview.me, status="active", heartbeat_count=overview.heartbeats_sent, linked=False
    )


def _deprecated(successor: str) -> dict[str, str]:
    return {"Deprecation": _DEPRECATED, "Link": f'<{successor}>; rel="successor-version"'}


def _without_keys(reason: str) -> str:
    kind = kind_of(reason)
    # A worker of version 0.3 may still report withheld keys.
    return kind if kind in {Problem.DAMAGED, Problem.FUTURE, "withheld"} else reason


def target_groups(members: Iterable[MemberView]) -> list[dict[str, object]]:
    """Return a group for each member that has metrics; TypeScript nodes have none."""
    return [
        _group(member, member.record.api_endpoint)
        for member in members
        if member.record.api_endpoint and not _WITH_METRICS.isdisjoint(member.record.capabilities)
    ]


def _group(member: MemberView, endpoint: str) -> dict[str, object]:
    record, url = member.record, urlsplit(endpoint)
    host = f"[{url.hostname}]" if ":" in (url.hostname or "") else url.hostname
    target, path = f"{host}:{url.port or _PORTS[url.scheme]}", url.path.rstrip("/")
    labels = {
        "node_id": record.node_id,
        "name": record.called,
        "region": record.region,
        "software": record.software,
        "status": member.status,
    }
    for name, value in sorted(record.tags.items()):
        # One invalid label name would make Prometheus reject the whole response.
        label = _not_in_label("_", name)
        labels[f"tag_{label}"] = value
        # Prometheus takes an empty label for a missing one.
        labels[f"tagpresent_{label}"] = "true"
    return {
        "targets": [target],
        "labels": {
            "__scheme__": url.scheme,
            # Prometheus encodes the path itself.
            "__metrics_path__": f"{unquote(path)}/metrics",
            # The default is the target alone, which nodes below paths of one host share.
            "instance": target + path,
            **{_META + name: value for name, value in labels.items()},
        },
    }
