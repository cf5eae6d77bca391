"""The unusual arguments that are given to every public function."""

import dataclasses
import math
from datetime import timedelta
from decimal import Decimal
from enum import Enum
from uuid import UUID

import msgspec
from django.db.models import TextChoices
from django.utils.functional import SimpleLazyObject, lazystr
from django.utils.safestring import SafeString

# A result may contain the caller's own object, which is equal to its text. These classes have the
# `repr()` of that text, so that the descriptions of two equal results are equal too.


class _Choices(TextChoices):
    def __repr__(self):
        return repr(self.value)


class _Strings(str, Enum):  # noqa: UP042  # Unlike in a StrEnum, `str()` returns the member's name.
    def __repr__(self):
        return repr(self.value)


def _list_containing_itself(valid):
    items = [valid]
    items.append(items)
    return items


# Each function below receives the valid argument, and returns the one to pass instead.

STRING_SUBCLASSES = {
    "SafeString": SafeString,
    "TextChoices": lambda text: _Choices("Kind", {"A": text}).A,
    "(str, Enum)": lambda text: _Strings("Kind", {"A": text}).A,
}
"""These replace a string, and must have the same effect as that string."""

COMMON_MISTAKES = {"digits": str, "timedelta": lambda number: timedelta(seconds=number)}
"""These replace a number. They must work, or raise our own exception that names the argument."""

ABSURD = {
    "lazy string": lambda valid: lazystr(valid if isinstance(valid, str) else "text"),
    "lazy object": lambda valid: SimpleLazyObject(lambda: valid),
    "list containing itself": _list_containing_itself,
    **{
        ascii(constant): lambda _, constant=constant: constant
        for constant in (None, -1, 2**64, math.nan, Decimal(1), UUID(int=7), b"x", "x\udc80")
    },
}
"""These replace anything. They may raise any exception, but only in their own caller."""


def places(value, name):
    """Yield `(name, part, replace)` for an argument and for each part inside it.

    `replace(new)` returns a copy of the whole argument with `new` in the place of `part`. The name
    is that of the nearest parameter or field.
    """
    yield name, value, lambda new: new
    for inner_name, child, rebuild in _children(value, name):
        for part_name, part, replace in places(child, inner_name):
            yield part_name, part, lambda new, outer=rebuild, inner=replace: outer(inner(new))


def _children(value, name):
    if type(value) in (list, tuple):
        for at, item in enumerate(value):
            yield name, item, lambda new, at=at: type(value)([*value[:at], new, *value[at + 1 :]])
    elif type(value) is dict:
        [(key, item)] = value.items()
        yield name, key, lambda new: {new: item}
        yield name, item, lambda new: {key: new}
    elif dataclasses.is_dataclass(value):
        yield from _fields(value, dataclasses.fields, dataclasses.replace)
    elif isinstance(value, msgspec.Struct):
        yield from _fields(value, msgspec.structs.fields, msgspec.structs.replace)


def _fields(value, fields, replace):
    for name in (field.name for field in fields(value)):
        if (item := getattr(value, name)) and not name.startswith("_"):
            yield name, item, lambda new, name=name: replace(value, **{name: new})
