"""The filters beside the admin's lists."""

import time
from collections.abc import Mapping
from typing import Any, Final

from django.contrib import admin
from django.contrib.admin.options import IncorrectLookupParameters
from django.db.models import Q, QuerySet
from django.http import HttpRequest

from gossip.models import NodeRow

_HOUR: Final = 3_600_000
_SPANS: Final = {
    "hour": ("In the last hour", _HOUR),
    "day": ("In the last 24 hours", 24 * _HOUR),
    "week": ("In the last 7 days", 7 * 24 * _HOUR),
}

Options = Mapping[str, tuple[str, Q]]
"""For each value in the URL: its label, and the rows that it selects."""


def now() -> int:
    """Return the wall time in milliseconds."""
    return time.time_ns() // 1_000_000


class _OneOf(admin.SimpleListFilter):
    def options(self) -> Options:
        raise NotImplementedError

    def lookups(self, _request: HttpRequest, _model_admin: Any) -> list[tuple[str, str]]:
        return [(value, label) for value, (label, _) in self.options().items()]

    def queryset(self, _request: HttpRequest, queryset: QuerySet[Any]) -> QuerySet[Any]:
        if (value := self.value()) is None:
            return queryset
        if (option := self.options().get(value)) is None:
            raise IncorrectLookupParameters(value)
        return queryset.filter(option[1])


class StateFilter(_OneOf):
    """Entries by whether they have a value, and for how long."""

    title = parameter_name = "state"

    def options(self) -> Options:
        """Return the states; an entry that expires later has a value as well."""
        has_value, later = Q(value__isnull=False), Q(expires_at__gt=now())
        return {
            "live": ("Has a value", has_value & (Q(expires_at__isnull=True) | later)),
            "expiring": ("Will expire", has_value & later),
            "deleted": ("Deleted or expired", ~has_value | Q(expires_at__lte=now())),
        }


class WrittenFilter(_OneOf):
    """Entries by their age, on the writer's clock."""

    title, parameter_name = "time of writing", "written"
    column = "timestamp"

    def options(self) -> Options:
        """Return the spans of time up to now, and all that is older."""
        recent = {
            value: (label, Q((f"{self.column}__gte", now() - span)))
            for value, (label, span) in _SPANS.items()
        }
        return recent | {"earlier": ("Earlier", ~recent["week"][1])}


class LastSeenFilter(WrittenFilter):
    """Peers by their last sign of life that was stored."""

    title, parameter_name = "last seen", "seen"
    column = "last_seen"


class WriterFilter(_OneOf):
    """Entries by the node that wrote them."""

    title = parameter_name = "writer"

    def options(self) -> Options:
        """Return two groups: a list of all writers would read the table for each page."""
        here = Q(origin__in=NodeRow.objects.values("node_id"))
        return {"here": ("This node", here), "others": ("Other nodes", ~here)}


class AfterKeyFilter(admin.SimpleListFilter):
    """Shows that a list begins behind a key, and leads back. The list itself applies it."""

    title, parameter_name = "position", "key__gt"

    def lookups(self, _request: HttpRequest, _model_admin: Any) -> list[tuple[str, str]]:
        """Return the present position, if there is one."""
        return [(key, f"Behind {key}")] if (key := self.value()) else []

    def queryset(self, _request: HttpRequest, queryset: QuerySet[Any]) -> QuerySet[Any]:
        """Return the rows unchanged."""
        return queryset
