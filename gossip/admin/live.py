"""The bases of our model admins, and what they ask the running node.

`LiveAdmin` gives Django's list and Django's read-only form the node's memory instead of a table.
Its model only lends its name, its URLs and its permissions, so any `AdminSite` can show it.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import wraps
from typing import Any, ClassVar, Final

from django.conf import settings
from django.contrib import admin, messages
from django.contrib.admin.options import IncorrectLookupParameters
from django.contrib.admin.views.main import ChangeList
from django.core.exceptions import PermissionDenied
from django.core.paginator import Paginator
from django.db.models import Model, QuerySet, Value
from django.http import HttpRequest
from django.template.response import TemplateResponse
from django.urls import NoReverseMatch, URLPattern, reverse
from django.utils.html import format_html

from gossip import services
from gossip.core.stats import MemberView
from gossip.dashboard import summaries
from gossip.dashboard.rows import display_name, moment, with_this_node
from gossip.dashboard.texts import with_code
from gossip.utils.escaping import literal

NO_NODE: Final = (services.NoEngine, services.Unavailable)


def all_members() -> list[MemberView]:
    """Return this node, the listed members, and those that left in the last days."""
    found = with_this_node(services.overview().me, services.members("all"))
    # Only a running worker knows them.
    with suppress(services.Unavailable):
        found += services.members("absent")
    return found


def member_names() -> dict[str, str]:
    """Return the names of the members, by id; none if no node runs."""
    with suppress(*NO_NODE):
        return {view.node_id: display_name(view.record) for view in all_members()}
    return {}


def headline(health: services.Health) -> summaries.Headline:
    """Return the headline of the status page, with its time in the text."""
    counts = health.overview.by_status
    silent = (services.members(status) for status in ("suspected", "lost") if counts[status])
    head = summaries.headline(health, [view for views in silent for view in views], {})
    return head._replace(text=f"{head.text} since {moment(head.since)}") if head.since else head


class GossipAdmin(admin.ModelAdmin):  # type: ignore[type-arg]  # not generic at run time
    """Each page warns while the node is unwell, and says why if it has nothing to show."""

    class Media:
        css = {"all": ("gossip/admin.css",)}  # noqa: RUF012  # Django's way to say it

    show_facets = admin.ShowFacets.NEVER

    def own_urls(self) -> list[URLPattern]:
        """Return the URLs that Django does not make. Those of earlier releases stay."""
        return []

    def get_urls(self) -> list[URLPattern]:
        """Return our own URLs first: Django's patterns treat any path as an id."""
        urls = [*self.own_urls(), *super().get_urls()]
        for url in urls:
            url.callback = self._watched(url.callback)
        return urls

    def _watched(self, view: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(view)
        def watched(request: HttpRequest, *arguments: Any, **options: Any) -> Any:
            request.current_app = self.admin_site.name
            try:
                response = view(request, *arguments, **options)
            except NO_NODE as error:
                return self.nothing_to_show(request, error)
            # It is not rendered yet, so the message is shown on this very page, and only there.
            if isinstance(response, TemplateResponse) and response.status_code == 200:
                self.warn(request)
            return response

        return watched

    def warn(self, request: HttpRequest) -> None:
        """Add a message unless the node is healthy, or is meant to be alone."""
        try:
            head = headline(health := services.health())
        except NO_NODE as error:
            messages.warning(request, with_code(f"{error}."))
            return
        if health.status != "healthy" and (head.tone == "warn" or settings.GOSSIP.bootstrap_peers):
            text = format_html("This node is {}: {}.", health.status, head.text)
            with suppress(NoReverseMatch):
                if request.user.has_perm("gossip.view_noderow"):
                    node = self.url("noderow_changelist")
                    text += format_html(' <a href="{}">What to do</a>', node)
            messages.warning(request, text)

    def url(self, name: str) -> str:
        """Return the address of one of our pages in this site."""
        return reverse(f"admin:gossip_{name}", current_app=self.admin_site.name)

    def page(
        self, request: HttpRequest, name: str, status: int = 200, **context: Any
    ) -> TemplateResponse:
        """Return a page with one of our templates."""
        shared = self.admin_site.each_context(request)
        return TemplateResponse(
            request, f"gossip/admin/{name}.html", shared | context, status=status
        )

    def nothing_to_show(self, request: HttpRequest, error: Exception) -> TemplateResponse:
        """Return the page that says why. Django asks for an object before it checks the user."""
        if not self.has_view_permission(request):
            raise PermissionDenied
        title = str(self.opts.verbose_name_plural).capitalize()
        return self.page(request, "no_node", 503, title=title, message=with_code(str(error)))


class LiveList(ChangeList):
    """Django's list, of the items of a `LiveAdmin`."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.title = str(self.opts.verbose_name_plural).capitalize()

    def get_results(self, request: HttpRequest) -> None:
        """Filter, search, sort and page the items. Only those of the page become rows."""
        super().get_results(request)
        source: Any = self.model_admin
        # Earlier releases called a filter "inactive", and bookmarks still do.
        only = request.GET.get("only", "").replace("inactive", "left")
        if self.get_filters_params().keys() - {"only"} or only not in {"", *source.filters}:
            raise IncorrectLookupParameters
        items, words = source.items(), literal(self.query).casefold().split()
        self.full_result_count, self.show_full_result_count = len(items), True
        items = list(filter(source.filters.get(only), items))
        for word in words:
            items = [it for it in items if word in "\n".join(source.texts(it)).casefold()]
        for order in reversed(self.get_ordering(request, self.queryset)):
            if key := source.orders.get(str(order).removeprefix("-")):
                items.sort(key=key, reverse=str(order).startswith("-"))
        self.paginator = Paginator(items, self.list_per_page)
        page = self.paginator.get_page(self.page_num)
        self.page_num, self.multi_page = page.number, page.has_other_pages()
        self.result_count, self.can_show_all = len(items), False
        self.result_list = source.rows(request, page)


class OnlyFilter(admin.SimpleListFilter):
    """Offers the `filters` of a `LiveAdmin`. The list itself applies them."""

    title, parameter_name = "status", "only"

    def lookups(self, _request: HttpRequest, model_admin: Any) -> list[tuple[str, str]]:
        """Return their names."""
        return [(name, name.capitalize()) for name in model_admin.filters]

    def queryset(self, _request: HttpRequest, queryset: QuerySet[Any]) -> QuerySet[Any]:
        """Return the rows unchanged."""
        return queryset


def column(label: str, ordering: str | None = None) -> Any:
    """Return a column of `list_display` that shows this one of a row's `facts`."""

    def cell(row: Any) -> object:
        return row.facts[label]

    cell.__name__ = label.lower().replace(" ", "_")
    return admin.display(description=label, ordering=ordering)(cell)


def fieldset(title: str, facts: Iterable[tuple[str, object]], *classes: str) -> Any:
    """Return a fieldset with a read-only field for each label and its text."""

    def field(label: str, text: object) -> Any:
        return admin.display(description=label)(lambda _row: text or "-")

    return title, {"fields": [field(*fact) for fact in facts], "classes": ("facts", *classes)}


class LiveAdmin(GossipAdmin):
    """Read-only. A subclass with a list has `items()`, `texts(item)` and `rows(request, items)`."""

    actions = None
    list_filter = (OnlyFilter,)
    search_fields = ("pk",)  # Any field makes Django show the box.
    change_list_template = "gossip/admin/live_list.html"
    change_form_template = "gossip/admin/live_form.html"

    filters: ClassVar[Mapping[str, Callable[[Any], bool]]] = {}
    orders: ClassVar[Mapping[str, Callable[[Any], Any]]] = {}
    """Sort keys, by the names that `ordering` and the columns use."""

    def row(self, pk: object, **attributes: Any) -> Model:
        """Return an instance of the model, never saved, that carries these attributes."""
        row: Model = self.model(pk=pk)
        vars(row).update(attributes)
        return row

    def get_queryset(self, _request: HttpRequest) -> QuerySet[Any]:
        """Return no rows, but know the orders: Django checks their names."""
        rows: QuerySet[Any] = self.model.objects.alias(**dict.fromkeys(self.orders, Value(0)))
        return rows.none()

    def get_changelist(self, request: HttpRequest, **kwargs: Any) -> type[ChangeList]:  # noqa: ARG002
        """Use `LiveList`."""
        return LiveList

    def has_add_permission(self, _request: HttpRequest, _obj: Any = None) -> bool:
        """Refuse: only the node changes what it knows."""
        return False

    has_change_permission = has_delete_permission = has_add_permission  # type: ignore[assignment]
