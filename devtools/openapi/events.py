"""Describes the server-sent events for the OpenAPI document.

OpenAPI 3.1 can't describe the individual events of a response. Instead, each stream has a schema
component that maps the names of its events to the types of their data.
"""

from typing import Any, Final

from drf_spectacular.utils import extend_schema_field, inline_serializer
from rest_framework.serializers import (
    BooleanField,
    CharField,
    ChoiceField,
    DictField,
    IntegerField,
    JSONField,
    ListField,
)

from gossip.api.serializers import TimeField
from gossip.services import ChangeKind

STALE_WORDS: Final = ["provisional", "behind", "minority", "worker", "partial"]
END_REASONS: Final = ("stopping", "slow", "lost", "refused", "over")


@extend_schema_field({"type": ["string", "null"], "enum": [*STALE_WORDS, None]})
class StaleField(CharField):
    pass


def _event(name: str, **fields: Any) -> Any:
    return inline_serializer(f"{name}Event", fields)


def _another(event: Any) -> Any:
    """Copy an event's serializer, because one instance can't be used for two fields."""
    return type(event)()


def _millis(text: str, **more: Any) -> IntegerField:
    return IntegerField(help_text=f"Milliseconds since 1970: {text}", **more)


def _hello(name: str, **more: Any) -> Any:
    return _event(name, nodeId=CharField(), startedAt=TimeField(allow_null=True), **more)


def _data(name: str, **more: Any) -> Any:
    written = {"timestamp": _millis("when it was written"), "origin": CharField(allow_null=True)}
    return _event(name, key=CharField(), version=IntegerField(), **written, **more)


def _stream(name: str, **events: Any) -> Any:
    return inline_serializer(name, events | {kind: _another(it) for kind, it in _OF_ALL.items()})


_OF_ALL: Final = {
    "heartbeat": _event("Heartbeat", stale=StaleField(help_text="As in `Gossip-Stale`")),
    "end": _event("End", reason=ChoiceField(END_REASONS), message=CharField()),
}
_PEER: Final = _event(
    "Peer", nodeId=CharField(), detail=CharField(), tags=DictField(child=CharField())
)
_MESSAGE: Final = _event(
    "Message",
    **{"from": CharField(help_text="The `nodeId` of the sender")},
    topic=CharField(),
    value=JSONField(),
    to=CharField(required=False, help_text="If it is for this node alone"),
    reply=CharField(required=False, help_text="If it is a query: the topic for replies"),
    deadline=_millis("when the sender stops waiting, by the clock of this node", required=False),
    position=ListField(child=IntegerField(), required=False, help_text="If it is for all"),
)

CHANGES: Final = _stream(
    "ChangeEvents",
    hello=_hello("Hello", resumed=BooleanField()),
    data_set=_data("DataSet", value=JSONField(), expiresAt=_millis("its end", required=False)),
    data_deleted=_data("DataDeleted"),
    synced=_event("Synced", stale=StaleField(help_text="As in `Gossip-Stale` of a listing")),
    **{kind.value: _another(_PEER) for kind in ChangeKind if kind.startswith("peer_")},
    gap=_event("Gap", message=CharField()),
)
MESSAGES: Final = _stream(
    "MessageEvents",
    hello=_hello("ListenerHello", now=_millis("the clock of this node")),
    message=_another(_MESSAGE),
    gap=_event("MessageGap", **{"from": CharField(help_text="Its messages may be lost")}),
)
REPLIES: Final = _stream("ReplyEvents", reply=_another(_MESSAGE))
