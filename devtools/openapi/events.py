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
    return IntegerField(help_text=f"{text}, as Unix time in milliseconds", **more)


def _hello(name: str, **more: Any) -> Any:
    return _event(name, nodeId=CharField(), startedAt=TimeField(allow_null=True), **more)


def _data(name: str, **more: Any) -> Any:
    written = {
        "timestamp": _millis("When the change was written"),
        "origin": CharField(allow_null=True, help_text="The ID of the node that wrote it"),
    }
    return _event(name, key=CharField(), version=IntegerField(), **written, **more)


def _stream(name: str, **events: Any) -> Any:
    return inline_serializer(name, events | {kind: _another(it) for kind, it in _OF_ALL.items()})


_OF_ALL: Final = {
    "heartbeat": _event(
        "Heartbeat",
        stale=StaleField(
            help_text="Why the node's data may be stale, as in the `Gossip-Stale` header"
        ),
    ),
    "end": _event(
        "End",
        reason=ChoiceField(
            END_REASONS,
            help_text=(
                "With `stopping`, the node is shutting down. With `slow`, your client didn't read"
                " the events quickly enough. With `lost`, the web process has lost its connection"
                " to the node's worker. With `refused`, the node can't accept the stream at the"
                " moment, or your token was removed or changed. With `over`, a query's time is up"
            ),
        ),
        message=CharField(),
    ),
}
_PEER: Final = _event(
    "Peer", nodeId=CharField(), detail=CharField(), tags=DictField(child=CharField())
)
_MESSAGE: Final = _event(
    "Message",
    **{"from": CharField(help_text="The `nodeId` of the sender")},
    topic=CharField(),
    value=JSONField(),
    to=CharField(
        required=False, help_text="The recipient. Present if the message was sent only to this node"
    ),
    reply=CharField(
        required=False, help_text="The topic to send replies to. Present if the message is a query"
    ),
    deadline=_millis(
        "When the sender stops waiting for replies, by this node's clock", required=False
    ),
    position=ListField(
        child=IntegerField(),
        required=False,
        help_text=(
            "Three numbers that identify a broadcast among those from the same sender. The"
            " first changes when the sender restarts, and the other two give the order. Every"
            " node reports the same numbers, so you can use them to skip duplicates after you"
            " switch to another node"
        ),
    ),
)

CHANGES: Final = _stream(
    "ChangeEvents",
    hello=_hello("Hello", resumed=BooleanField(), readable=ListField(child=CharField())),
    data_set=_data(
        "DataSet", value=JSONField(), expiresAt=_millis("When the key expires", required=False)
    ),
    data_deleted=_data("DataDeleted"),
    synced=_event(
        "Synced",
        stale=StaleField(
            help_text=(
                "Why the entries may be stale, as in the `Gossip-Stale` header of a key listing"
            )
        ),
    ),
    **{kind.value: _another(_PEER) for kind in ChangeKind if kind.startswith("peer_")},
    gap=_event("Gap", message=CharField()),
)
MESSAGES: Final = _stream(
    "MessageEvents",
    hello=_hello("ListenerHello", now=_millis("The current time on this node")),
    message=_another(_MESSAGE),
    gap=_event(
        "MessageGap",
        **{"from": CharField(help_text="The sender whose messages may have been lost")},
    ),
)
REPLIES: Final = _stream("ReplyEvents", reply=_another(_MESSAGE))
