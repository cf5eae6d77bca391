"""Admin pages of what the node has in memory: members, history, refused input.

They work in any `AdminSite`. The admin of a standalone node lists them on its index page. Other
sites link to them from the change lists of `gossip.admin.stored`.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, NamedTuple, TypeVar
from urllib.parse import urlencode

from django.conf import settings
from django.contrib import messages
from django.contrib.admin import AdminSite
from django.core.exceptions import PermissionDenied
from django.core.paginator import Paginator
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect
from django.template.response import TemplateResponse
from django.urls import URLPattern, path, reverse

from gossip import services
from gossip.core.errors import GossipError
from gossip.core.stats import MemberView
from gossip.dashboard import summaries
from gossip.dashboard.rows import STATUS_TEXTS, display_name, member_row, tag_texts, with_this_node
from gossip.dashboard.texts import REFUSED, with_code
from gossip.utils.escaping import literal

PER_PAGE: Final = 100
FORGET_AT_ONCE: Final = 500
"""The most members in one form: Django accepts at most 1,000 fields in a request."""

T = TypeVar("T")

_STATUSES: Final[dict[str, Callable[[MemberView], bool]]] = {
    "active": lambda view: view.status == "active",
    "suspected": lambda view: view.status == "suspected",
    "lost": lambda view: view.status == "lost",
    "left": lambda view: view.status == "inactive",
}
_KINDS: Final[dict[str, Callable[[summaries.HistoryLine], bool]]] = {
    "trouble": lambda line: line.trouble
}


class AdminPage(NamedTuple):
    """One admin page beside those of Django."""

    name: str
    title: str
    path: str
    view: Callable[[HttpRequest, AdminSite], HttpResponse]
    permission: str
    """The permission that it needs: the one for the table with the same data."""
    listed: bool = True
    """Whether the index of a standalone node has an entry for it."""

    def allowed(self, request: HttpRequest) -> bool:
        """Whether the user may see the page."""
        return request.user.has_perm(self.permission)

    def pattern(self, site: AdminSite) -> URLPattern:
        """Return its URL pattern for this site, which checks the login and the permission."""

        def guarded(request: HttpRequest) -> HttpResponse:
            if not self.allowed(request):
                raise PermissionDenied
            return self.view(request, site)

        return path(self.path, site.admin_view(guarded), name=f"gossip_{self.name}")

    def url(self, site: AdminSite) -> str:
        """Return its address in this site."""
        return reverse(f"admin:gossip_{self.name}", current_app=site.name)


def members(request: HttpRequest, site: AdminSite) -> HttpResponse:
    """List this node and the other members, with their status and their last sign of life."""

    def context() -> dict[str, Any]:
        me = services.overview().me
        others = sorted(services.members("all"), key=lambda view: display_name(view.record).lower())
        all_members = with_this_node(me, others)
        found = _search_context(request, all_members, _texts_of_member, _STATUSES)
        rows = [(view, member_row(view, me.last_seen)) for view in found["page"]]
        lost = sum(view.status == "lost" for view in all_members)
        return {**found, "rows": rows, "lost": lost, "me": me}

    stored = reverse("admin:gossip_peerrow_changelist", current_app=site.name)
    return _render(request, site, MEMBERS, context, links=[("Stored members", stored)])


def forget(request: HttpRequest, site: AdminSite) -> HttpResponse:
    """Ask for confirmation, then forget the given members, or those that are lost."""
    if request.method == "POST":
        node_ids = request.POST.getlist("node_id") or request.GET.getlist("node_id")
        forgotten = []
        for node_id in node_ids:
            try:
                services.forget(node_id)
            except GossipError as error:
                messages.error(request, str(error))
            else:
                forgotten.append(node_id)
        if forgotten:
            who = forgotten[0] if len(forgotten) == 1 else f"{len(forgotten)} members"
            text = f"Forgotten: {who}. Each node that hears of it lists it as left for a minute."
            messages.success(request, text)
        return HttpResponseRedirect(MEMBERS.url(site))

    def context() -> dict[str, Any]:
        wanted = request.GET.getlist("node_id")
        chosen = [
            view
            for view in services.members("all")
            if view.record.node_id in wanted or (not wanted and view.status == "lost")
        ]
        members = [(view.record.node_id, display_name(view.record)) for view in chosen]
        return {"members": members[:FORGET_AT_ONCE], "more": len(members[FORGET_AT_ONCE:])}

    return _render(request, site, FORGET, context)


def refused(request: HttpRequest, site: AdminSite) -> HttpResponse:
    """Count the input refused since the start, by reason."""

    def context() -> dict[str, Any]:
        counted = services.overview().stats.refused.most_common()
        return {"rows": [(reason, REFUSED.get(reason, ""), count) for reason, count in counted]}

    return _render(request, site, REFUSED_INPUT, context)


def history(request: HttpRequest, site: AdminSite) -> HttpResponse:
    """List what happened to the node in the last days."""

    def context() -> dict[str, Any]:
        lines = [summaries.line(record) for record in services.history()]
        found = _search_context(
            request, lines, lambda line: (line.text, line.detail, line.clock), _KINDS
        )
        return {**found, "embedded": settings.GOSSIP.embedded}

    return _render(request, site, HISTORY, context)


def aside(request: HttpRequest, site: AdminSite) -> HttpResponse:
    """Deprecated, like `/gossip/aside`: say that nothing is deferred. No page links here."""
    return _render(request, site, ASIDE, dict)


MEMBERS = AdminPage("members", "Members", "now/members/", members, "gossip.view_peerrow")
FORGET = AdminPage(
    "forget", "Forget members", "now/members/forget/", forget, "gossip.delete_peerrow", listed=False
)
REFUSED_INPUT = AdminPage(
    "refused", "Refused input", "now/refused/", refused, "gossip.view_noderow"
)
HISTORY = AdminPage("history", "History", "now/history/", history, "gossip.view_historyrow")
ASIDE = AdminPage(
    "aside", "Deferred updates", "now/aside/", aside, "gossip.view_entryrow", listed=False
)
PAGES: Final = (MEMBERS, FORGET, HISTORY, REFUSED_INPUT, ASIDE)


def contains(texts: Iterable[str | None], wanted: str) -> bool:
    """Whether one of the texts contains what somebody typed, in any case."""
    folded = literal(wanted).casefold()
    return any(folded in (text or "").casefold() for text in texts)


def _search_context(
    request: HttpRequest,
    items: Iterable[T],
    texts: Callable[[T], tuple[str, ...]],
    filters: Mapping[str, Callable[[T], bool]],
) -> dict[str, Any]:
    """Return the template's context: one page of the items that match search and filter."""
    wanted, only = request.GET.get("q", "").strip(), request.GET.get("only", "")
    # Earlier releases called this filter "inactive", and bookmarks still do.
    only = "left" if only == "inactive" else only
    if only and only not in filters:
        messages.warning(request, "The address names a filter that this page does not have.")
        only = ""
    chosen = filter(filters[only], items) if only else items
    found = [item for item in chosen if contains(texts(item), wanted)]
    return {
        "page": Paginator(found, PER_PAGE).get_page(request.GET.get("page")),
        "wanted": wanted,
        "only": only,
        "filters": list(filters),
        "query": urlencode({"q": wanted, "only": only}),
    }


def _texts_of_member(view: MemberView) -> tuple[str, ...]:
    record = view.record
    fields = record.name, record.node_id, record.gossip_endpoint or "", record.region
    return *fields, *tag_texts(record), STATUS_TEXTS[view.status]


def _render(
    request: HttpRequest,
    site: AdminSite,
    page: AdminPage,
    context: Callable[[], dict[str, Any]],
    links: Iterable[tuple[str, str]] = (),
) -> HttpResponse:
    """Render a page. Its `links`, each a title and a URL, are shown even if no node runs."""
    template, status, found = f"gossip/admin/{page.name}.html", 200, dict[str, Any]()
    try:
        found = context()
    except (services.NoEngine, services.Unavailable) as error:
        template, status = "gossip/admin/no_node.html", 503
        found = {"message": with_code(str(error))}
    shared = site.each_context(request) | {"title": page.title, "links": links}
    return TemplateResponse(request, template, shared | found, status=status)
