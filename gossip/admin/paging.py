"""Admin lists for tables that are too large to be counted or sorted.

Django puts a row's primary key into URLs, forms, messages and its log, where not every text
survives: a browser turns a line break into CRLF and resolves `..`, and PostgreSQL refuses U+0000.
So the rows that Django gets have an `alias` as primary key, and `literal` returns the stored one.
"""

from functools import cached_property
from typing import Any, Final

from django.contrib import admin
from django.contrib.admin.views.main import ChangeList
from django.core.paginator import Paginator
from django.db import DatabaseError
from django.db.models import Model, QuerySet
from django.http import HttpRequest, HttpResponse
from django.template.response import TemplateResponse

from gossip.utils.escaping import literal, visible

MAX_ROWS: Final = 1_000
"""Rows that the pages of one list reach. Others need a prefix or a first key, because the database
reads all rows that an offset skips."""


def alias(key: str) -> str:
    """Return the text that stands for a primary key; for most keys, the key itself."""
    return key.replace(".", "\\u002e") if key in {".", ".."} else visible(key)


def _aliased(row: Model) -> Model:
    if isinstance(row.pk, str):
        row.pk = alias(row.pk)
    return row


class BoundedPaginator(Paginator):  # type: ignore[type-arg]  # not generic at run time
    """Counts no further than `MAX_ROWS`."""

    @cached_property
    def count(self) -> int:
        """How many rows the pages reach."""
        rows = self.object_list
        if isinstance(rows, QuerySet):
            return rows.order_by()[:MAX_ROWS].count()
        return min(MAX_ROWS, len(rows))


class IndexedChangeList(ChangeList):
    """Sorts only by the fields in `sortable_by`, whatever the URL asks for."""

    def get_ordering_field(self, field_name: Any) -> Any:
        """Return the field, or None if the list cannot be sorted by it."""
        if field_name not in (self.sortable_by or ()):
            return None
        return super().get_ordering_field(field_name)

    def behind(self) -> str:
        """Return the query string of a link to the rows behind those that the pages reach.

        It is empty unless this is the last page of a full list in ascending order.
        """
        ascending = set(self.get_ordering_field_columns().values()) <= {"asc"}
        full = self.paginator.count == MAX_ROWS and self.page_num == self.paginator.num_pages
        if not (full and ascending):
            return ""
        last = getattr(self.result_list[len(self.result_list) - 1], self.pk_attname)
        return self.get_query_string({f"{self.pk_attname}__gt": last})


class LargeTableAdmin(admin.ModelAdmin):  # type: ignore[type-arg]  # not generic at run time
    """A list whose cost does not grow with the table."""

    class Media:
        css = {"all": ("gossip/admin.css",)}  # noqa: RUF012  # Django's way to say it

    paginator = BoundedPaginator
    show_full_result_count = False
    show_facets = admin.ShowFacets.NEVER

    lookups: tuple[str, ...] = ()
    """Lookups that a URL may name. Django takes any: a regular expression would hold the
    interpreter's lock, and so block the node."""

    def changelist_view(
        self, request: HttpRequest, extra_context: dict[str, Any] | None = None
    ) -> HttpResponse:
        """Return the list, or an explanation if no node has created the tables yet."""
        try:
            return super().changelist_view(request, extra_context)
        except DatabaseError as error:
            context = self.admin_site.each_context(request) | (extra_context or {})
            context["message"] = str(error)
            return TemplateResponse(request, "gossip/admin/no_node.html", context, status=503)

    def get_changelist_instance(self, request: HttpRequest) -> ChangeList:
        """Return the list; its rows have aliases."""
        page = super().get_changelist_instance(request)
        for row in page.result_list:
            _aliased(row)
        return page

    def get_object(self, request: HttpRequest, object_id: str, from_field: Any = None) -> Any:
        """Return the row that has this alias, or None."""
        row = super().get_object(request, literal(object_id), from_field)
        return row and _aliased(row)

    def lookup_allowed(self, lookup: str, value: str, request: HttpRequest) -> bool:  # noqa: ARG002
        """Whether a URL may name this lookup."""
        return lookup in self.lookups

    def get_changelist(self, request: HttpRequest, **kwargs: Any) -> type[ChangeList]:  # noqa: ARG002
        """Use `IndexedChangeList`."""
        return IndexedChangeList
