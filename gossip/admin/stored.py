"""Read-only pages of the other tables: members remembered across restarts, and the node itself."""

from typing import Any

from django.contrib import admin
from django.db.models import QuerySet
from django.http import HttpRequest, HttpResponse
from django.urls import URLPattern

from gossip.admin import changelist
from gossip.admin.changelist import MAX_ROWS, LargeTableAdmin
from gossip.admin.pages import FORGET, HISTORY, MEMBERS, REFUSED_INPUT, AdminPage, contains
from gossip.dashboard.rows import moment
from gossip.models import NodeRow, PeerRow

__all__ = ["NodeAdmin", "NodeRow", "PeerAdmin", "PeerRow"]

# The admin shows these names. In the model's `Meta` they would need a migration.
_options = PeerRow._meta  # noqa: SLF001  (documented)
_options.verbose_name, _options.verbose_name_plural = "stored member", "stored members"


class _ReadOnly(LargeTableAdmin):
    actions = None
    change_list_template = "gossip/admin/stored.html"
    related_pages: tuple[AdminPage, ...] = ()
    """The pages that show the same subject as it is now. The list has a button for each."""

    def get_urls(self) -> list[URLPattern]:
        """Return the related pages' URLs first: Django's patterns treat any path as an id."""
        # The admin of a standalone node has URLs of its own for them.
        pages = () if hasattr(self.admin_site, "node_pages") else self.related_pages
        return [*(page.pattern(self.admin_site) for page in pages), *super().get_urls()]

    def changelist_view(
        self, request: HttpRequest, extra_context: dict[str, Any] | None = None
    ) -> HttpResponse:
        """Return the list, with links to the related pages that the user may see."""
        pages = [page for page in self.related_pages if page.allowed(request)]
        links = [(page.title, page.url(self.admin_site)) for page in pages]
        return super().changelist_view(request, {**(extra_context or {}), "links": links})

    def has_add_permission(self, _request: HttpRequest, *_: Any) -> bool:
        return False

    def has_change_permission(self, _request: HttpRequest, _obj: Any = None) -> bool:
        return False

    def has_delete_permission(self, _request: HttpRequest, _obj: Any = None) -> bool:
        return False


class PeerAdmin(_ReadOnly):
    """Members that the node dials after a restart."""

    related_pages = (MEMBERS, FORGET)
    list_display = ("node_id", "gossip_endpoint", "seen", "region")
    fields = (
        *("node_id", "public_key", "gossip_endpoint", "api_endpoint", "region", "capabilities"),
        *("version", "incarnation", "seen", "row"),
    )
    list_filter = (changelist.LastSeenFilter, "region")
    lookups = ("seen", "region")
    search_fields = ("node_id", "gossip_endpoint", "region")
    ordering = ("node_id",)
    sortable_by = ("node_id",)

    def get_search_results(
        self, _request: HttpRequest, queryset: QuerySet[PeerRow], search_term: str
    ) -> tuple[QuerySet[PeerRow], bool]:
        """Find the peers that match all words, in any case.

        Python compares them, because the databases ignore case only in ASCII.
        """
        if not search_term.strip():
            return queryset, False
        texts = queryset.values_list(*self.search_fields)
        words = search_term.split()
        found = [its[0] for its in texts if all(contains(its, word) for word in words)]
        return queryset.filter(node_id__in=found[:MAX_ROWS]), False

    @admin.display(description="last seen")
    def seen(self, row: PeerRow) -> str:
        """Return the time of its last sign of life that was stored."""
        return moment(row.last_seen)


class NodeAdmin(_ReadOnly):
    """This node's own row."""

    related_pages = (HISTORY, REFUSED_INPUT)
    list_display = ("node_id", "incarnation")
    fields = ("node_id", "incarnation", "floor", "epoch")

    @admin.display(description="clock floor")
    def floor(self, row: NodeRow) -> str:
        """Return the wall time that was stored last."""
        return moment(row.clock_floor)
