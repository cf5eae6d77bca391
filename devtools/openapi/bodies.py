"""Serializers that only document bodies which the views handle directly: data and errors."""

# ruff: noqa: N815  (the fields have the names of the JSON)

from typing import Any, Final, get_args

from drf_spectacular.utils import (
    OpenApiExample,
    PolymorphicProxySerializer,
    extend_schema_field,
    extend_schema_serializer,
    inline_serializer,
)
from rest_framework import serializers

from gossip.api.serializers import CountField, TimeField
from gossip.core.replica.entries import MAX_VERSION
from gossip.services import LIMITS, LONGEST_TTL, LONGEST_WAIT
from gossip.texts.http_errors import Effect

ERROR_EFFECTS: Final = get_args(Effect)


@extend_schema_field({"type": "boolean", "const": True})
class TrueField(serializers.BooleanField):
    pass


@extend_schema_field({"type": "boolean", "const": False})
class FalseField(serializers.BooleanField):
    pass


@extend_schema_field({"type": "number", "exclusiveMinimum": 0, "maximum": LONGEST_TTL})
class SecondsField(serializers.FloatField):
    pass


@extend_schema_field({"type": "number", "exclusiveMinimum": 0, "maximum": LONGEST_WAIT})
class WaitField(serializers.FloatField):
    pass


@extend_schema_field(
    {
        "oneOf": [
            {"type": "integer", "minimum": 1, "maximum": LIMITS.members},
            {"type": "string", "const": "all"},
        ]
    }
)
class CopiesField(serializers.CharField):
    pass


# Create the `success` field early so that it comes first. DRF orders fields by creation time.
_SUCCESS: Final = TrueField()


def success(name: str, **fields: Any) -> Any:
    """Return a serializer for `{"success":true,…}` with these fields."""
    return inline_serializer(f"{name}Response", {"success": _SUCCESS, **fields})


def copies() -> serializers.IntegerField:
    """Return the field of a response that counts the copies of a write."""
    text = (
        "The number of nodes that have stored the write. Present if the request includes"
        " `copies` or GOSSIP_COPIES is not 1"
    )
    return serializers.IntegerField(min_value=1, required=False, help_text=text)


def _version(**kwargs: Any) -> serializers.IntegerField:
    return serializers.IntegerField(min_value=1, max_value=MAX_VERSION, **kwargs)


def _key() -> serializers.CharField:
    return serializers.CharField(min_length=1, max_length=LIMITS.key)


class _ExplainedSerializer(serializers.Serializer[Any]):
    success = FalseField()
    message = serializers.CharField()
    # The reasons aren't an `enum`, because a generated client would reject one that is added later.
    reason = serializers.CharField(
        help_text="A stable code for the cause. The `Error` schema lists them, and later releases"
        " may add more"
    )
    effect = serializers.ChoiceField(
        ERROR_EFFECTS,
        help_text=(
            "Whether the request changed anything. Treat it as `unknown` if `message` says that"
            " `the write may still happen`"
        ),
    )
    hint = serializers.CharField(
        help_text="Advice for people. Its wording can change in any release"
    )


class ErrorSerializer(_ExplainedSerializer):
    key = serializers.CharField(required=False, help_text="The key that caused the error")
    prefixes = serializers.ListField(
        child=serializers.CharField(),
        required=False,
        help_text="The prefixes that would work, if the token covers only part of the request",
    )


class NotReadySerializer(ErrorSerializer):
    reasons = serializers.ListField(child=serializers.CharField())


class UnconfirmedSerializer(_ExplainedSerializer):
    copies = serializers.IntegerField(
        min_value=1, help_text="The number of nodes known to have stored the write"
    )


class CopyingSerializer(serializers.Serializer[Any]):
    copies = CopiesField(
        required=False,
        help_text=(
            "How many nodes, including this one, must store the write before the response is"
            " sent, or `all`. The default is GOSSIP_COPIES"
        ),
    )


class DeleteOptionsSerializer(serializers.Serializer[Any]):
    ifVersion = CountField(
        max_value=MAX_VERSION,
        required=False,
        help_text=(
            "Apply the change only if the key has this version. Use 0 to require that the key"
            " has no value"
        ),
    )


class WriteOptionsSerializer(DeleteOptionsSerializer):
    ttl = SecondsField(
        required=False,
        help_text=(
            "Seconds until the key expires, by the clock of this node. If you omit it, the key"
            " never expires, even if its previous value had a `ttl`"
        ),
    )


@extend_schema_serializer(
    examples=[OpenApiExample("A status", {"key": "node-status", "value": {"status": "active"}})]
)
class WriteSerializer(WriteOptionsSerializer, CopyingSerializer):
    """A write of one key. Unknown fields are rejected."""

    key = _key()
    value = serializers.JSONField()


class WrittenSerializer(serializers.Serializer[Any]):
    success = TrueField()
    message = serializers.CharField()
    version = _version()
    expiresAt = _version(
        required=False,
        help_text=(
            "When the key expires, as Unix time in milliseconds. Present if the write has a `ttl`"
        ),
    )
    copies = copies()


class BatchSetSerializer(WriteOptionsSerializer):
    key = _key()
    value = serializers.JSONField()
    delete = FalseField(required=False)


class BatchDeleteSerializer(DeleteOptionsSerializer):
    key = _key()
    delete = TrueField()


@extend_schema_field(
    PolymorphicProxySerializer("BatchWrite", [BatchSetSerializer, BatchDeleteSerializer], None)
)
class BatchWriteField(serializers.DictField):
    pass


class WritesSerializer(CopyingSerializer):
    writes = serializers.ListField(
        child=BatchWriteField(),
        max_length=LIMITS.batch_keys,
        help_text="The writes and deletes. Each key may appear only once",
    )


class EntriesSerializer(CopyingSerializer):
    entries = serializers.ListField(
        child=serializers.DictField(),
        max_length=LIMITS.batch_keys,
        help_text=(
            "The entries to merge: the lines of an export, except the first and the last. Each line"
            " may have up to 16 unknown fields. A field that looks like a misspelling of a known"
            " field is still rejected"
        ),
    )


class CheckSerializer(serializers.Serializer[Any]):
    check = serializers.ListField(
        child=_key(),
        max_length=LIMITS.batch_keys,
        help_text="Keys to check against the token's scope and their owners; nothing is written",
    )


class CheckedSerializer(serializers.Serializer[Any]):
    success = TrueField()
    foreign = serializers.ListField(child=_key(), help_text="Keys that only another node may write")
    signaturesRequired = serializers.BooleanField(
        help_text="Whether a merged entry of an owned key needs its owner's signature"
    )


class ResultSerializer(serializers.Serializer[Any]):
    key = _key()
    version = CountField(
        max_value=MAX_VERSION,
        help_text="The key's new version, or 0 if there was no value to delete",
    )
    expiresAt = _version(required=False)


class TagOptionsSerializer(serializers.Serializer[Any]):
    ttl = SecondsField(required=False, help_text="Seconds until this node removes the tag")


class TargetGroupSerializer(serializers.Serializer[Any]):
    """A member, as a target group for Prometheus's HTTP service discovery."""

    targets = serializers.ListField(child=serializers.CharField())
    labels = serializers.DictField(child=serializers.CharField())


class MessageSerializer(serializers.Serializer[Any]):
    topic = _key()
    value = serializers.JSONField()
    to = serializers.CharField(
        min_length=1,
        required=False,
        allow_null=True,
        help_text="The `nodeId` of the recipient. Omit it to send to all members",
    )


class QuerySerializer(MessageSerializer):
    wait = WaitField(help_text="Seconds for which replies are streamed")


class MessagesSerializer(serializers.Serializer[Any]):
    messages = serializers.ListField(child=MessageSerializer(), max_length=LIMITS.batch_keys)


class EntrySerializer(serializers.Serializer[Any]):
    value = serializers.JSONField(required=False)
    version = _version()
    timestamp = _version()
    expiresAt = _version(required=False)


# Use `inline_serializer`, because a field named `data` in a class would hide `Serializer.data`.
VALUE: Final = inline_serializer(
    "ValueResponse",
    {
        "success": serializers.BooleanField(help_text="False only with GOSSIP_COMPAT_MISSING_200"),
        "data": serializers.JSONField(required=False, help_text="The value, if `success` is true"),
        "message": serializers.CharField(
            required=False, help_text="The error message, if `success` is false"
        ),
        "key": serializers.CharField(required=False),
        **{name: ErrorSerializer().get_fields()[name] for name in ("reason", "effect", "hint")},
    },
)
STATE: Final = inline_serializer(
    "State",
    {
        "nodeId": serializers.CharField(),
        "version": CountField(),
        "lastUpdated": TimeField(allow_null=True),
        "dataCount": CountField(),
        "readable": serializers.ListField(
            child=serializers.CharField(),
            required=False,
            help_text="For a token with a scope, the prefixes to which the listing is limited",
        ),
        "data": serializers.DictField(child=EntrySerializer()),
    },
)
