"""Describes what drf-spectacular can't infer from the views: statuses, headers and bodies.

The views don't use `extend_schema`, because every node would then have to import drf-spectacular.
"""

import inspect
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from django.urls import path
from drf_spectacular.openapi import AutoSchema
from drf_spectacular.utils import (
    OpenApiParameter,
    OpenApiResponse,
    PolymorphicProxySerializer,
)
from rest_framework.serializers import BooleanField, CharField, ChoiceField, DictField

from devtools.openapi import bodies, events
from devtools.openapi.bodies import ErrorSerializer, TrueField, success
from devtools.openapi.descriptions import OPERATION_DESCRIPTIONS
from gossip.api import serializers
from gossip.api.access_rules import AccessLevel
from gossip.api.responses import STALE
from gossip.api.serializers import CountField
from gossip.api.urls import VIEWS
from gossip.services import LIMITS

ERRORS: Final = {
    400: (
        "The request, key or value is invalid. If an option is misspelt, the message suggests"
        " the correct name"
    ),
    401: "The request requires a valid token",
    403: "The request is not allowed. The message explains why",
    404: "There is no such key",
    409: "The key's version on this node doesn't match `ifVersion`",
    412: "The `If-Match` or `If-None-Match` condition isn't met on this node",
    413: (
        f"A value is larger than {LIMITS.value} bytes, the body is larger than any write, or a"
        f" batch has more than {LIMITS.batch_keys} items or {LIMITS.batch_bytes} bytes"
    ),
    415: "The body is not `application/json`, or it is compressed",
    429: "Messages are being sent faster than other members can receive them. Nothing was sent",
    503: (
        "Temporarily unavailable. The node is catching up, is shutting down, isn't responding or"
        " can't write to its disk, or the key is damaged, too many writes are waiting, or too few"
        " peers are available to confirm the requested `copies`"
    ),
    507: "The data would exceed the storage quota, GOSSIP_MAX_STATE_BYTES. Nothing was written",
}
READ: Final = (400, 401, 503)
WRITE: Final = (400, 401, 403, 409, 412, 415, 503, 507)
_SECOND_KINDS: Final = {"gossip/messages/": "post", "gossip/peers/": "get"}
"""Requests with a second kind of response, which is documented under the path with a final slash.

OpenAPI allows only one operation for each path and method. Client generators would merge both
responses into a union type, whose fields can't be used without a cast.
"""


class OperationSpec(NamedTuple):
    """Describes one method of one path. The summary and query parameters come from the view."""

    tag: str
    responses: dict[Any, Any]
    errors: Sequence[int] = READ
    parameters: Sequence[Any] = ()
    request: Any = None
    events: Any = None
    """For an event stream, the schema component that describes its events."""
    summary: str = ""
    """The summary to use instead of the docstring of the view's handler method."""


def _header(name: str, description: str, **more: Any) -> OpenApiParameter:
    return OpenApiParameter(name, location="header", description=description, **more)


def _ok(name: str, description: str, **fields: Any) -> dict[Any, Any]:
    return {200: OpenApiResponse(success(name, **fields), description)}


def _stream(component: str) -> dict[Any, Any]:
    text = f"Server-sent events. The `{component}` schema describes the data of each event type"
    return {(200, "text/event-stream"): OpenApiResponse(str, text)}


_KEY: Final = OpenApiParameter(
    "key",
    {"type": "string", "minLength": 1, "maxLength": LIMITS.key},
    "path",
    description=(
        f"The key, 1 to {LIMITS.key} bytes, such as `flags/sale`. Don't encode it in this form or"
        " for a generated client. If you build the URL yourself, percent-encode the key, including"
        " a final slash"
    ),
)
_CONDITIONS: Final = (
    _header(
        "If-Match",
        "Apply the change only if the key's value has one of these `ETag`s. `*` matches any value",
        pattern=r'^(\*|"[0-9]+-[0-9a-f]{8}"(, "[0-9]+-[0-9a-f]{8}")*)$',
    ),
    _header("If-None-Match", "Apply the change only if the key has no value", enum=["*"]),
)
_AGE: Final = _header(
    "Age",
    "Seconds since this web process last heard from its worker. Sent from two seconds on",
    response=[200, 304],
)
_STALE: Final = _header(
    STALE,
    (
        "Why the response may be stale or incomplete. Sent only while the node knows of a"
        " reason, and together with `Cache-Control: no-store`. For `minority`, a node doesn't"
        " count a member that a new node has replaced at the same address. While it can reach"
        " some peers, it doesn't count members that have been lost for ten minutes either. In a"
        " large cluster, it also reports `minority` when at least 12 members are suspected and"
        " only a few peers still respond"
    ),
    enum=events.STALE_WORDS,
    response=[200, 201, 202, 304, 404, 409, 412, 503, 504],
)
_OF_ERRORS: Final = (
    _header(
        "WWW-Authenticate",
        "The authentication scheme: `Bearer`, or `Basic` for reading",
        response=[401],
    ),
    _header("Retry-After", "Seconds to wait before retrying", response=[429, 503]),
)
_WRITTEN: Final = OpenApiResponse(
    bodies.WrittenSerializer,
    "The change is saved to disk and is being replicated to the other nodes",
)
_UNCONFIRMED: Final = {
    504: OpenApiResponse(
        bodies.UnconfirmedSerializer,
        "The write is stored and is being replicated, but too few nodes confirmed it in time."
        " Don't repeat it",
    )
}
_VALUE: Final = OpenApiResponse(
    bodies.VALUE,
    "The key's value. With GOSSIP_COMPAT_MISSING_200, a missing key also returns this status",
)
_BATCH: Final = PolymorphicProxySerializer(
    "Batch", [bodies.WritesSerializer, bodies.EntriesSerializer, bodies.CheckSerializer], None
)
_BATCHED: Final = OpenApiResponse(
    PolymorphicProxySerializer(
        "BatchResponse",
        [
            success(
                "Writes",
                results=bodies.ResultSerializer(many=True),
                copies=bodies.copies(),
            ),
            success(
                "Entries",
                newer=CountField(
                    help_text="The number of entries that were newer than this node's"
                ),
                copies=bodies.copies(),
            ),
            bodies.CheckedSerializer,
        ],
        None,
    ),
    "The whole batch is saved to disk and is being replicated, or the `check` request passed",
)
_TAG: Final = "[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}"
_NAME: Final = OpenApiParameter(
    "name", str, "path", pattern=f"^{_TAG}$", description="The name of the tag"
)
_TAGS: Final = OpenApiParameter(
    "tag",
    {"type": "array", "items": {"type": "string", "pattern": rf"^{_TAG}(=[\s\S]*)?$"}},
    description="Only members with all these tags, each as `name` or `name=value`",
)
_SENDING: Final = PolymorphicProxySerializer(
    "Sending", [bodies.MessageSerializer, bodies.MessagesSerializer], None
)
_SEND: Final = (400, 401, 403, 415, 429, 503)
_UNREACHABLE: Final = {
    404: OpenApiResponse(ErrorSerializer, "The member in `to` can't receive messages")
}
_EXPORT: Final = (
    "JSON Lines: a header that identifies the format, and then one line for each entry. A complete"
    ' export ends with `{"entries":n}`'
)

_EXAMPLES: Final = {
    "/gossip/batch": {"writes": [{"key": "a", "value": 1}, {"key": "b", "delete": True}]},
    "/gossip/messages": {"topic": "orders", "value": {"id": 7}},
    "/gossip/messages/": {"topic": "version", "value": None, "wait": 2},
}
"""The POST bodies that Swagger UI fills in. Without these, it makes up invalid ones."""

OPERATIONS: Final = {
    "GET /gossip/data": OperationSpec("data", _ok("Data", "The values by key", data=DictField())),
    "POST /gossip/data": OperationSpec(
        # Document only the JSON body, not the form, so that generated clients send JSON.
        "data",
        {201: _WRITTEN} | _UNCONFIRMED,
        WRITE,
        _CONDITIONS,
        {"application/json": bodies.WriteSerializer},
    ),
    "GET /gossip/data/{key}": OperationSpec(
        "data",
        {200: _VALUE, 304: OpenApiResponse(description="The value still matches `If-None-Match`")},
        (*READ, 404),
        (
            _KEY,
            _header("If-None-Match", "The `ETag` of the value that the client has"),
            _header("ETag", "Version and hash of the value", response=[200, 304]),
            _header(
                "Expires-At",
                "When the key expires, as Unix time in milliseconds. Sent only for keys that"
                " expire",
                response=[200, 304],
            ),
        ),
    ),
    "PUT /gossip/data/{key}": OperationSpec(
        "data",
        {201: _WRITTEN} | _UNCONFIRMED,
        WRITE,
        (_KEY, bodies.WriteOptionsSerializer, bodies.CopyingSerializer, *_CONDITIONS),
        {"application/json": {"description": "Any JSON value"}},
    ),
    "DELETE /gossip/data/{key}": OperationSpec(
        "data",
        {200: _WRITTEN} | _UNCONFIRMED,
        (400, 401, 403, 404, 409, 412, 503, 507),
        (_KEY, bodies.DeleteOptionsSerializer, bodies.CopyingSerializer, *_CONDITIONS),
    ),
    "POST /gossip/batch": OperationSpec(
        "data",
        {200: _BATCHED} | _UNCONFIRMED,
        (400, 401, 403, 409, 415, 503, 507),
        request={"application/json": _BATCH},
    ),
    "GET /gossip/state": OperationSpec("data", _ok("State", "The entries", state=bodies.STATE)),
    "GET /gossip/export": OperationSpec(
        "data",
        {(200, "application/x-ndjson"): OpenApiResponse(str, _EXPORT)},
    ),
    "GET /gossip/events": OperationSpec(
        "data",
        _stream("ChangeEvents"),
        parameters=[_header("Last-Event-ID", "Resume after this event")],
        events=events.CHANGES,
    ),
    "GET /gossip/messages": OperationSpec(
        "messages", _stream("MessageEvents"), (*READ, 403), events=events.MESSAGES
    ),
    "POST /gossip/messages": OperationSpec(
        "messages",
        {
            202: OpenApiResponse(
                success("Sent", sent=CountField()),
                "The messages were accepted for sending",
            )
        }
        | _UNREACHABLE,
        _SEND,
        [serializers.StreamQuerySerializer],
        {"application/json": _SENDING},
        summary="Send messages",
    ),
    "POST /gossip/messages/": OperationSpec(
        "messages",
        _stream("ReplyEvents") | _UNREACHABLE,
        _SEND,
        [serializers.StreamQuerySerializer],
        {"application/json": bodies.QuerySerializer},
        events.REPLIES,
        "Send a query, and stream its replies",
    ),
    "GET /gossip/tags": OperationSpec(
        "cluster", _ok("Tags", "This node's tags, by name", tags=DictField(child=CharField()))
    ),
    "PUT /gossip/tags/{name}": OperationSpec(
        "cluster",
        _ok(
            "Tagged",
            "The tag is set. Other members receive it within about a second",
            message=CharField(),
        )
        | {413: OpenApiResponse(ErrorSerializer, "All tags together would exceed 1,024 bytes")},
        (400, 401, 403, 415, 503),
        (_NAME, bodies.TagOptionsSerializer),
        {"application/json": {"type": "string"}},
    ),
    "DELETE /gossip/tags/{name}": OperationSpec(
        "cluster",
        _ok(
            "Untagged",
            "This node does not have the tag any more",
            message=CharField(),
            removed=BooleanField(help_text="False if this node had no such tag"),
        )
        | {
            409: OpenApiResponse(
                ErrorSerializer, "The tag is set in GOSSIP_TAGS, so it can't be removed"
            )
        },
        (400, 401, 403, 503),
        [_NAME],
    ),
    "GET /gossip/peers": OperationSpec(
        "cluster",
        _ok("Peers", "The members", peers=serializers.PeerSerializer(many=True)),
        parameters=[_TAGS, OpenApiParameter("format", enum=["json"])],
    ),
    "GET /gossip/peers/": OperationSpec(
        "cluster",
        {200: OpenApiResponse(bodies.TargetGroupSerializer(many=True), "The targets")},
        parameters=[_TAGS, OpenApiParameter("format", enum=["prometheus"], required=True)],
        summary="List members as targets for Prometheus's HTTP service discovery",
    ),
    "DELETE /gossip/peers/{id}": OperationSpec(
        "cluster",
        _ok("Forgotten", "The member has been forgotten", message=CharField())
        | {
            404: OpenApiResponse(ErrorSerializer, "No such member is listed"),
            409: OpenApiResponse(ErrorSerializer, "The member is still connected. Stop it first"),
        },
        (400, 401, 403, 503),
        [OpenApiParameter("id", str, "path", description="The member's `nodeId`")],
    ),
    "GET /gossip/stats": OperationSpec(
        "cluster", _ok("Stats", "The counters", stats=serializers.StatsSerializer())
    ),
    "GET /gossip/health": OperationSpec(
        "cluster",
        _ok(
            "Health",
            "The node's health status and any problems",
            health=serializers.HealthSerializer(),
        ),
    ),
    "GET /gossip/history": OperationSpec(
        "cluster",
        _ok("History", "The node's recent events", history=serializers.RecordSerializer(many=True)),
    ),
    "GET /healthz": OperationSpec(
        "operation",
        _ok("Alive", "The process is responding", alive=TrueField(), status=ChoiceField(["ok"])),
        (),
    ),
    "GET /readyz": OperationSpec(
        "operation",
        _ok("Ready", "The node can serve requests", ready=TrueField())
        | {503: OpenApiResponse(bodies.NotReadySerializer, "The node can't serve requests")},
        (),
    ),
    "GET /metrics": OperationSpec(
        "operation",
        {
            (200, "text/plain"): OpenApiResponse(
                str, "The metrics, in the Prometheus text format 0.0.4"
            )
        },
    ),
    "GET /api/schema": OperationSpec(
        "operation",
        {200: OpenApiResponse(dict, "This document, in OpenAPI 3.1 format")},
        (400, 401),
    ),
    "GET /p2p/peers": OperationSpec(
        "p2p", _ok("OldPeers", "The members", peers=serializers.OldPeerSerializer(many=True))
    ),
    "GET /p2p/stats": OperationSpec(
        "p2p", _ok("OldStats", "The counters", stats=serializers.OldStatsSerializer())
    ),
}


class NodeSchema(AutoSchema):
    """Generates a view's OpenAPI schema from its attributes and its entry in `OPERATIONS`."""

    @property
    def operation(self) -> OperationSpec:
        return OPERATIONS[f"{self.method} {self.path}"]

    def get_operation_id(self) -> str:
        # The default operation ID ignores `{key}`, so two paths would get the same ID.
        return self.method.lower() + self.path.translate(str.maketrans("/", "_", "{}"))

    def get_summary(self) -> str:
        handler = getattr(self.view, self.method.lower())
        return self.operation.summary or (inspect.getdoc(handler) or "").removesuffix(".")

    def get_description(self) -> str:  # type: ignore[override]  # as in the base class
        return OPERATION_DESCRIPTIONS.get(f"{self.method} {self.path}", "")

    def get_tags(self) -> list[str]:
        return [self.operation.tag]

    def get_auth(self) -> list[dict[str, Any]]:
        # Document the token as optional, because the node's settings decide whether it is needed.
        view: Any = self.view
        return [] if view.needs[self.method] is AccessLevel.PROBE else [{}, {"token": []}]

    def get_override_parameters(self) -> list[Any]:
        view: Any = self.view
        parameters = [*self.operation.parameters, *_OF_ERRORS]
        if self.method == "GET" and hasattr(view, "query"):
            parameters.insert(0, type(view.query))
        if self.method == "GET" and view.sends_age:
            parameters.append(_AGE)
        if view.sends_stale:
            parameters.append(_STALE)
        return parameters

    def get_request_serializer(self) -> Any:
        return self.operation.request

    def get_response_serializers(self) -> Any:
        if self.operation.events is not None:
            # Register the events component explicitly, because no other schema refers to it.
            self.resolve_serializer(self.operation.events, "response")
        # Any request can fail with 413, because the body's size is checked before routing.
        statuses = sorted({*self.operation.errors, 413})
        errors = {status: OpenApiResponse(ErrorSerializer, ERRORS[status]) for status in statuses}
        return errors | self.operation.responses


def complete_requests(result: dict[str, Any], **_kwargs: Any) -> dict[str, Any]:
    """A postprocessing hook that makes request bodies required and strict, and adds examples."""
    writes = ("Write", "Writes", "Entries", "Check", "BatchSet", "BatchDelete")
    for name in (*writes, "Message", "Query", "Messages"):
        result["components"]["schemas"][name]["additionalProperties"] = False
    for route, example in _EXAMPLES.items():
        body = result["paths"][route]["post"]["requestBody"]
        body["content"]["application/json"]["example"] = example
    for operations in result["paths"].values():
        for operation in operations.values():
            if "requestBody" in operation:
                operation["requestBody"]["required"] = True
    return result


def _described(route: str) -> Any:
    """Return a route's view with a schema attached. `NodeView` itself sets `schema = None`."""
    view: Any = VIEWS[route.removesuffix("/")]
    attributes: dict[str, object] = {"schema": NodeSchema()}
    if route in _SECOND_KINDS:
        attributes["http_method_names"] = [_SECOND_KINDS[route]]
    return type(view.__name__, (view,), attributes).as_view()  # type: ignore[attr-defined]


# Leave out the Swagger UI page and the WebSocket endpoint, which API clients don't use.
urlpatterns = [
    path(route, _described(route))
    for route in (*VIEWS, *_SECOND_KINDS)
    if route not in {"api/docs", "ws"}
]
