"""DRF serializers for query parameters and for the objects in responses.

Clients of legacy nodes rely on the names and the order of the fields.

Each view shares one serializer instance between all requests, and calls only its stateless methods.
Creating an instance copies all its fields, which takes longer than the rest of a request.
"""

# ruff: noqa: N815  (field names are in camelCase, to match the JSON)

import re
from collections.abc import Callable
from functools import cached_property
from operator import attrgetter
from typing import Any, Final, get_args

import msgspec
from rest_framework import serializers
from rest_framework.request import Request

from gossip.api import statistics
from gossip.api.events import HEARTBEAT
from gossip.api.responses import iso
from gossip.api.statistics import camel_case
from gossip.core.health import Problem
from gossip.core.roster.member import Status
from gossip.core.stats import Encryption, MemberView, Overview
from gossip.services import SAMPLE, ChangeKind, Health, PeerCounts, Record

MAX_DIGITS: Final = 18
HISTORY_DEFAULT_LIMIT: Final = 100
"""The number of records that `GET /gossip/history` returns if the request has no `limit`."""
HISTORY_MAX_LIMIT: Final = 1_440
"""The maximum `limit` of `GET /gossip/history`.

The node records its statistics once a minute, so this is enough for one day of those records.
"""

MEMBER_STATUSES: Final = tuple(map(str, Status))
HEALTH_STATUSES: Final = ("healthy", "degraded", "isolated")
FORMATS: Final = ("json", "prometheus")
_TOTAL_PEERS: Final = "The number of other members, without lost members"


class TimeField(serializers.DateTimeField):
    """Renders milliseconds since 1970 as ISO 8601 in UTC; 0 means never, and becomes null."""

    def to_representation(self, value: Any) -> Any:
        return iso(value)


class CountField(serializers.IntegerField):
    """A non-negative integer."""

    def __init__(self, **kwargs: Any) -> None:
        super().__init__(min_value=0, **kwargs)


class MillisecondsField(serializers.IntegerField):
    """Renders a duration in seconds as whole milliseconds."""

    def to_representation(self, value: float) -> int:
        return round(value * 1000)


class RawObjectField(serializers.DictField):
    """Renders the JSON text of an object without parsing it."""

    def to_representation(self, value: Any) -> Any:
        return msgspec.Raw(value)


class TextParameter(serializers.CharField):
    """A string parameter that isn't trimmed or validated, as keys may contain any character."""

    def __init__(self, default: str | None = "", **kwargs: Any) -> None:
        super().__init__(default=default, allow_blank=True, trim_whitespace=False, **kwargs)
        # Remove DRF's default validators, which reject null characters.
        self.validators = []


class FlagParameter(serializers.BooleanField):
    """A boolean query parameter that defaults to False."""

    def __init__(self, **kwargs: Any) -> None:
        messages = {"invalid": "must be true or false"}
        super().__init__(default=False, error_messages=messages, **kwargs)


class PositiveParameter(serializers.IntegerField):
    """A positive integer in plain digits. DRF's own field also takes `1.0`, `+1` and `1_0`."""

    def __init__(self, **kwargs: Any) -> None:
        super().__init__(min_value=1, max_value=10**MAX_DIGITS - 1, required=False, **kwargs)

    def to_internal_value(self, data: Any) -> int:
        if not re.fullmatch(f"[0-9]{{1,{MAX_DIGITS}}}", data) or int(data) == 0:
            raise serializers.ValidationError("must be a positive integer")
        return int(data)


class QueryParamsSerializer(serializers.Serializer[Any]):
    """The base class of serializers for query parameters.

    Error messages are prefixed with the parameter's name, so write them like "must be a number".
    """

    def read(self, request: Request) -> dict[str, Any]:
        """Return the request's query parameters, or raise `ValidationError` if one is invalid."""
        # Convert the `QueryDict` to a plain dict. DRF would treat a `QueryDict` as form input, and
        # would then handle an empty `?limit=` as if it were missing.
        given: dict[str, Any] = {
            name: texts if isinstance(self.fields.get(name), serializers.ListField) else texts[-1]
            for name, texts in request.query_params.lists()
        }
        found: dict[str, Any] = self.to_internal_value(given)
        return found


class PageQuerySerializer(QueryParamsSerializer):
    prefix = TextParameter(help_text="Return only keys with this prefix")
    after = TextParameter(
        help_text="Return only keys after this one. Pass the last key of the previous page"
    )
    limit = PositiveParameter(help_text="The maximum number of keys to return")


class StateQuerySerializer(PageQuerySerializer):
    existing = FlagParameter(help_text="Leave out deleted and expired keys")


class ExportQuerySerializer(QueryParamsSerializer):
    prefix = TextParameter(help_text="Return only keys with this prefix")
    partial = FlagParameter(help_text="Export even if keys are missing or can't be read")  # type: ignore[assignment]  # DRF moves fields out of the class


class StreamQuerySerializer(QueryParamsSerializer):
    heartbeat = PositiveParameter(
        default=int(HEARTBEAT),
        help_text=f"Idle seconds before a keep-alive comment is sent, capped at {HEARTBEAT:.0f}",
    )
    beats = FlagParameter(help_text="Also send a `heartbeat` event with each keep-alive comment")

    def validate_heartbeat(self, seconds: int) -> float:
        return min(seconds, HEARTBEAT)


class MessagesQuerySerializer(StreamQuerySerializer):
    prefix = TextParameter(help_text="Receive only messages whose topic has this prefix")


class EventsQuerySerializer(StreamQuerySerializer):
    types = serializers.CharField(
        default=",".join(ChangeKind),
        allow_blank=True,
        trim_whitespace=False,
        help_text="The kinds of events, separated by commas",
    )
    prefix = TextParameter(
        help_text="Watch only keys with this prefix. Member events aren't filtered"
    )
    key = TextParameter(
        default=None, help_text="Watch only this key. Member events aren't filtered"
    )
    current = FlagParameter(
        help_text=(
            "Send the current entries and a `synced` event first, unless the stream is being"
            " resumed"
        )
    )

    def read(self, request: Request) -> dict[str, Any]:
        query = super().read(request)
        if query["current"] and ChangeKind.DATA_SET not in query["types"]:
            raise serializers.ValidationError({"types": ["must include data_set for `current`"]})
        return query

    def validate_types(self, text: str) -> frozenset[ChangeKind]:
        try:
            return frozenset(ChangeKind(name.strip()) for name in text.split(","))
        except ValueError:
            message = f"must list some of {', '.join(ChangeKind)}"
            raise serializers.ValidationError(message) from None


class PeersQuerySerializer(QueryParamsSerializer):
    status = serializers.ChoiceField(
        (*MEMBER_STATUSES, "all", "absent"),
        required=False,
        error_messages={
            "invalid_choice": f"must be one of {', '.join(MEMBER_STATUSES)}, all, absent"
        },
        help_text=(
            "Return only members with this status. `absent` selects members that shut down and"
            " are no longer listed. The default is `active`, plus suspected and lost members with"
            " `format=prometheus`"
        ),
    )
    tag = serializers.ListField(child=TextParameter(), required=False)
    format = serializers.ChoiceField(
        FORMATS,
        required=False,
        error_messages={"invalid_choice": f"must be one of {', '.join(FORMATS)}"},
        help_text="Use `prometheus` to list members as targets for its HTTP service discovery",
    )


class HistoryQuerySerializer(QueryParamsSerializer):
    kind = TextParameter(
        help_text=(
            "Return only records of this kind: `started`, `stopped`, `paused`, `met` (the"
            " members found when the node joined), a `peer_…` event type, `trouble` and"
            " `trouble_over` (a health problem began or ended), `writes_refused`, or the name of"
            " a log event. Per-minute averages are returned only if you ask for `sample`"
        )
    )
    before = PositiveParameter(help_text="Only records older than the one with this number")
    limit = PositiveParameter(
        default=HISTORY_DEFAULT_LIMIT,
        help_text=f"The maximum number of records to return, capped at {HISTORY_MAX_LIMIT:,}",
    )

    def validate_limit(self, limit: int) -> int:
        return min(limit, HISTORY_MAX_LIMIT)


class ObjectSerializer[T](serializers.Serializer[T]):
    """A fast serializer whose fields read plain attributes of an object.

    A field that is declared with `required=False` is left out if its value is falsy.

    DRF's own loop checks each value for mappings, callables and relations, which makes a list of
    members three times slower to render.
    """

    @cached_property
    def _readers(self) -> list[tuple[str, Callable[[T], Any], Any]]:
        return [
            (name, _identity if field.source == "*" else attrgetter(str(field.source)), field)
            for name, field in self.fields.items()
        ]

    def to_representation(self, instance: T) -> dict[str, Any]:
        data = {}
        for name, read, field in self._readers:
            value = read(instance)
            if value or field.required:
                data[name] = None if value is None else field.to_representation(value)
        return data


def _identity[T](instance: T) -> T:
    return instance


class PeerSerializer(ObjectSerializer[MemberView]):
    """A member of the cluster, which may be this node itself."""

    nodeId = serializers.CharField(source="record.node_id")
    publicKey = serializers.CharField(source="record.public_key")
    apiEndpoint = serializers.CharField(source="record.api_endpoint", allow_null=True)
    gossipEndpoint = serializers.CharField(source="record.gossip_endpoint", allow_null=True)
    status = serializers.ChoiceField(MEMBER_STATUSES)
    lastSeen = TimeField(source="record.last_seen", allow_null=True)
    region = serializers.CharField(source="record.region")
    capabilities = serializers.ListField(
        source="record.capabilities", child=serializers.CharField()
    )
    version = serializers.CharField(source="record.version")
    heartbeatCount = CountField(source="heartbeat_count")
    tags = serializers.DictField(
        source="record.tags",
        child=serializers.CharField(),
        help_text="The tags that the member publishes about itself",
    )
    name = serializers.CharField(
        source="record.name", required=False, help_text="The member's display name"
    )
    software = serializers.CharField(
        source="record.software",
        required=False,
        help_text="The release that the member runs. Legacy nodes don't report it",
    )
    silentSince = TimeField(
        source="silent_since",
        required=False,
        help_text="When the member stopped responding, if it is suspected or lost",
    )
    clusterKeys = serializers.ListField(
        source="record.cluster_keys",
        child=serializers.CharField(),
        required=False,
        help_text="The names of the cluster keys that the member accepts",
    )
    encryption = serializers.ChoiceField(
        get_args(Encryption),
        required=False,
        help_text=(
            "How the connection to the member is encrypted: `keys` (with a cluster key), `tls`"
            " or `none`. Absent if there is no direct connection"
        ),
    )


class OldPeerSerializer(ObjectSerializer[MemberView]):
    """A member, in the format of `/p2p/peers`."""

    nodeId = serializers.CharField(source="record.node_id")
    publicKey = serializers.CharField(source="record.public_key")
    apiEndpoint = serializers.CharField(source="record.api_endpoint", allow_null=True)
    p2pEndpoint = serializers.CharField(source="record.gossip_endpoint", allow_null=True)
    status = serializers.ChoiceField(MEMBER_STATUSES)
    lastSeen = TimeField(source="record.last_seen", allow_null=True)
    region = serializers.CharField(source="record.region")
    capabilities = serializers.ListField(
        source="record.capabilities", child=serializers.CharField()
    )
    version = serializers.CharField(source="record.version")


class RecordSerializer(ObjectSerializer[Record]):
    """An event in the history of this node."""

    number = serializers.IntegerField(min_value=1)
    at = TimeField(allow_null=True)
    kind = serializers.CharField()
    subject = serializers.CharField(required=False)
    name = serializers.CharField(required=False)
    detail = serializers.CharField(required=False)
    sample = RawObjectField(
        source="detail",
        required=False,
        help_text="Writes and frames per second, and latencies in milliseconds",
    )

    def to_representation(self, instance: Record) -> dict[str, Any]:
        data = super().to_representation(instance)
        unused = ("subject", "name", "detail") if instance.kind == SAMPLE else ("sample",)
        return {name: value for name, value in data.items() if name not in unused}


class StatsSerializer(serializers.Serializer[dict[str, Any]]):
    """The node's statistics. The first seven fields are the ones that legacy nodes also report."""

    totalPeers = CountField(source="listed", help_text=_TOTAL_PEERS)
    activePeers = CountField(source="active")
    suspectedPeers = CountField(source="suspected")

    def get_fields(self) -> dict[str, Any]:
        return super().get_fields() | {
            camel_case(name): _field_of(name) for name in statistics.IN_JSON
        }


def _field_of(name: str) -> Any:
    """Return the serializer field of a declared statistic."""
    statistic = statistics.STATISTICS[name]
    # DRF rejects a `source` that is the same as the name of the field.
    source = None if name == camel_case(name) else name
    options: dict[str, Any] = {"source": source, "help_text": statistic.text}
    match statistic:
        case statistics.Timestamp():
            return TimeField(allow_null=True, **options)
        case statistics.Duration():
            options["help_text"] += ", in milliseconds"
            return MillisecondsField(read_only=True, **options)
        case statistics.CounterByReason():
            return serializers.DictField(
                child=serializers.IntegerField(), read_only=True, **options
            )
        case _:
            return CountField(**options)


class OldStatsSerializer(serializers.Serializer[dict[str, Any]]):
    """Counters, in the format of `/p2p/stats`."""

    activePeers = CountField(source="overview.active")
    activeConnections = CountField(source="overview.links")
    port = CountField()
    apiPort = CountField(source="port")


class PeerCountsSerializer(ObjectSerializer[PeerCounts]):
    """The number of other members, not counting lost members."""

    total = CountField(help_text=_TOTAL_PEERS)
    active = CountField()
    suspected = CountField()


class GossipSerializer(ObjectSerializer[Overview]):
    """Statistics about this node's gossip traffic since it started."""

    rounds = CountField(source="stats.gossip_rounds")
    messagesSent = CountField(source="stats.messages_sent")
    messagesReceived = CountField(source="stats.messages_received")
    lastGossipTime = TimeField(source="stats.last_gossip_time", allow_null=True)


class ConnectivitySerializer(ObjectSerializer[Health]):
    """Whether this node has active peers, and whether it has run a gossip round."""

    hasActivePeers = serializers.SerializerMethodField("has_active_peers")
    isGossiping = serializers.SerializerMethodField("is_gossiping")

    def has_active_peers(self, health: Health) -> bool:
        return health.peers.active > 0 and Problem.WORKER not in health.overview.problems

    def is_gossiping(self, health: Health) -> bool:
        now = health.overview
        return bool(now.stats.last_gossip_time) and Problem.WORKER not in now.problems


class HealthSerializer(ObjectSerializer[Health]):
    """The health of this node and of its connections to the cluster."""

    status = serializers.ChoiceField(HEALTH_STATUSES)
    timestamp = TimeField(source="overview.me.last_seen", allow_null=True)
    peers = PeerCountsSerializer()
    gossip = GossipSerializer(source="overview")
    connectivity = ConnectivitySerializer(source="*")
    reasons = serializers.ListField(source="overview.reasons", child=serializers.CharField())
