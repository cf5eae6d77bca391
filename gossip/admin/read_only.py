"""A read-only model admin that shows data from the node's memory instead of a database table.

The model supplies the page's name, URLs and permissions. Django's own change list and change
form render the data, so the pages work in any `AdminSite` and follow its theme.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, ClassVar, Final

from django.contrib import admin, messages
from django.contrib.admin.views.main import ChangeList
from django.core.exceptions import PermissionDenied
from django.core.paginator import Paginator
from django.db.models import Model, QuerySet, Value
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect
from django.utils.html import format_html

from gossip.admin.live import GossipAdmin
from gossip.texts.escaping import literal

_LIST_PARAMETERS: Final = frozenset({"q", "o", "p", "e", "all", "only"})
"""The query parameters that a list page accepts, in addition to any that start with `_`.

`only` is our filter. The rest are Django's: search, order, page, error flag and "Show all".
"""


def column(label: str, ordering: str | None = None) -> Any:
    """Return a column for `list_display` that shows `row.facts[label]`."""

    def cell(row: Any) -> object:
        return row.facts[label]

    # Django builds the cell's CSS class from the function's name.
    cell.__name__ = label.lower().replace(" ", "_")
    return admin.display(description=label, ordering=ordering)(cell)


def fieldset(title: str, facts: Iterable[tuple[str, object]], *classes: str) -> Any:
    """Return an item for `get_fieldsets()`, with a read-only field for each label and value."""

    def field(label: str, value: object) -> Any:
        return admin.display(description=label)(lambda _row: value or "-")

    return title, {"fields": [field(*fact) for fact in facts], "classes": ("facts", *classes)}


def badge(status: str) -> str:
    """Return the HTML of a coloured label for a member status or a health status."""
    return format_html('<span class="gossip-status {0}">{0}</span>', status)


def with_note(text: str, note: str) -> str:
    """Return the HTML of a text followed by a less prominent note."""
    return format_html('{} <div class="quiet">{}</div>', text, note)


class ReadOnlyAdmin(GossipAdmin):
    """A model admin that can't add, change or delete objects, and builds its rows in memory."""

    actions = None
    change_form_template = "gossip/admin/live_form.html"

    def row(self, pk: object, **attributes: Any) -> Model:
        """Return an unsaved instance of the model that carries these extra attributes."""
        row: Model = self.model(pk=pk)
        vars(row).update(attributes)
        return row

    def history_view(
        self, request: HttpRequest, object_id: str, extra_context: Any = None
    ) -> HttpResponse:
        """Show an object's history, after checking the view permission.

        Django's view loads the object before its own check, which would reveal whether the object
        exists.
        """
        if not self.has_view_permission(request):
            raise PermissionDenied
        return super().history_view(request, object_id, extra_context)

    def has_add_permission(self, _request: HttpRequest, _obj: Any = None) -> bool:
        """Return False, because only the node itself changes this data."""
        return False

    has_change_permission = has_delete_permission = has_add_permission  # type: ignore[assignment]


class _MemoryChangeList(ChangeList):
    def get_results(self, request: HttpRequest) -> None:
        """Build the rows of the current page from the paginator's items.

        Django ignores the paginator and lists the queryset if there is only one page, and has no
        documented hook to change that.
        """
        super().get_results(request)
        model_admin: Any = self.model_admin
        self.result_list = model_admin.rows(request, self.paginator.get_page(self.page_num))
        if not (request.GET.get("q") or request.GET.get("only")):
            # Nothing is filtered, so hide the "Show all" link. Django displays that link whenever
            # `full_result_count` differs from `result_count`.
            self.full_result_count = self.result_count


class _OnlyFilter(admin.SimpleListFilter):
    """Shows the choices in `MemoryListAdmin.filters`, which `get_paginator()` applies."""

    title, parameter_name = "status", "only"

    def lookups(self, _request: HttpRequest, model_admin: Any) -> list[tuple[str, str]]:
        return [(name, name.capitalize()) for name in model_admin.filters]

    def queryset(self, _request: HttpRequest, queryset: QuerySet[Any]) -> QuerySet[Any]:
        return queryset


class MemoryListAdmin(ReadOnlyAdmin):
    """A change list that searches, filters, sorts and paginates a Python list.

    Subclasses implement `items()`, `searched_texts()` and `rows()`.
    """

    list_filter = (_OnlyFilter,)
    list_max_show_all = 0
    show_full_result_count = False
    # Django shows the search box only if this is set. The field itself is never searched.
    search_fields = ("pk",)
    change_list_template = "gossip/admin/live_list.html"

    filters: ClassVar[Mapping[str, Callable[[Any], bool]]] = {}
    """A predicate for each value of the `only` query parameter."""
    sort_keys: ClassVar[Mapping[str, Callable[[Any], Any]]] = {}
    """The sort key function of each sortable column, by the column's `ordering` name."""

    def items(self) -> list[Any]:
        """Return all items, in their default order."""
        raise NotImplementedError

    def searched_texts(self, item: Any) -> Iterable[str]:
        """Return the strings of an item in which the search looks for each word."""
        raise NotImplementedError

    def rows(self, request: HttpRequest, items: Iterable[Any]) -> list[Model]:
        """Return a model instance for each item, with the content of its cells in `facts`."""
        raise NotImplementedError

    def changelist_view(self, request: HttpRequest, extra_context: Any = None) -> HttpResponse:
        """Show the list, or redirect if the URL has unknown query parameters."""
        if not self.has_view_permission(request):
            raise PermissionDenied
        query = request.GET.copy()
        unknown = [name for name in query if name not in _LIST_PARAMETERS and name[:1] != "_"]
        if "only" in query and query["only"] not in self.filters:
            unknown.append("only")
        if unknown:
            for name in unknown:
                del query[name]
            messages.warning(request, "The URL had a filter that this page doesn't support.")
            return HttpResponseRedirect(f"?{query.urlencode()}")
        title = str(self.opts.verbose_name_plural).capitalize()
        return super().changelist_view(request, {"title": title} | (extra_context or {}))

    def get_queryset(self, _request: HttpRequest) -> QuerySet[Any]:
        """Return an empty queryset that Django can order by the names in `sort_keys`."""
        rows: QuerySet[Any] = self.model.objects.alias(**dict.fromkeys(self.sort_keys, Value(0)))
        return rows.none()

    def get_paginator(
        self, request: HttpRequest, queryset: Any, per_page: int, *arguments: Any, **options: Any
    ) -> Paginator[Any]:
        """Paginate the items that match the filter and the search, in the requested order."""
        if queryset.model is not self.model:
            # Django also calls this method for the log entries on an object's history page.
            return super().get_paginator(request, queryset, per_page, *arguments, **options)
        items = self.items()
        if only := request.GET.get("only"):
            items = list(filter(self.filters[only], items))
        if words := literal(request.GET.get("q", "")).casefold().split():
            texts = ((item, "\n".join(self.searched_texts(item)).casefold()) for item in items)
            items = [item for item, text in texts if all(word in text for word in words)]
        # Django passes the requested order only as part of the queryset.
        # Sorting is stable, so apply the least significant column first.
        for order in map(str, reversed(queryset.query.order_by)):
            if key := self.sort_keys.get(order.removeprefix("-")):
                items.sort(key=key, reverse=order.startswith("-"))
        return Paginator(items, per_page, *arguments, **options)

    def get_changelist(self, request: HttpRequest, **kwargs: Any) -> type[ChangeList]:  # noqa: ARG002
        """Return the change list class that shows the paginator's items."""
        return _MemoryChangeList
