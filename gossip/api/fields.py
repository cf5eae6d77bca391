"""Fields of our serializers. No setting of a host project changes what they accept or return."""

import re
from typing import Any, Final

import msgspec
from rest_framework import serializers

from gossip.api.responses import iso

DIGITS: Final = 18


class TimeField(serializers.DateTimeField):
    """Renders milliseconds since 1970 as ISO 8601 in UTC; 0 means never, and becomes null."""

    def to_representation(self, value: Any) -> Any:
        return iso(value)


class CountField(serializers.IntegerField):
    """A number of things."""

    def __init__(self, **kwargs: Any) -> None:
        super().__init__(min_value=0, **kwargs)


class RawObjectField(serializers.DictField):
    """Renders the JSON text of an object without parsing it."""

    def to_representation(self, value: Any) -> Any:
        return msgspec.Raw(value)


class TextParameter(serializers.CharField):
    """Any text, exactly as it was sent: a key may begin with a space."""

    def __init__(self, default: str | None = "", **kwargs: Any) -> None:
        super().__init__(default=default, allow_blank=True, trim_whitespace=False, **kwargs)
        # DRF refuses null characters.
        self.validators = []


class FlagParameter(serializers.BooleanField):
    """An option that is off unless the query turns it on."""

    def __init__(self, **kwargs: Any) -> None:
        messages = {"invalid": "must be true or false"}
        super().__init__(default=False, error_messages=messages, **kwargs)


class PositiveParameter(serializers.IntegerField):
    """A positive integer in plain digits. DRF's own field also takes `1.0`, `+1` and `1_0`."""

    def __init__(self, **kwargs: Any) -> None:
        super().__init__(min_value=1, max_value=10**DIGITS - 1, required=False, **kwargs)

    def to_internal_value(self, data: Any) -> int:
        if not re.fullmatch(f"[0-9]{{1,{DIGITS}}}", data) or int(data) == 0:
            raise serializers.ValidationError("must be a positive integer")
        return int(data)
