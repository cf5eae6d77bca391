"""The base class of the node's model admins, and functions that fetch members and health."""

from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from http import HTTPStatus
from typing import Any, Final

from django.conf import settings
from django.contrib import admin, messages
from django.core.exceptions import PermissionDenied
from django.db.models import QuerySet
from django.http import HttpRequest
from django.template.response import TemplateResponse
from django.urls import NoReverseMatch, URLPattern, reverse
from django.utils.cache import add_never_cache_headers
from django.utils.html import format_html

from gossip import services
from gossip.admin.hints import hint
from gossip.core.health import Problem
from gossip.core.stats import MemberView
from gossip.dashboard import summaries
from gossip.dashboard.rows import display_name, moment, with_this_node
from gossip.texts.markup import code_spans

NO_NODE: Final = (services.NoEngine, services.Unavailable)
"""The exceptions that mean that no node is running, or that its worker doesn't respond."""


def all_members() -> list[MemberView]:
    """Return this node, followed by the other members, including those that left recently.

    Raises:
        Unavailable: The worker doesn't respond, so the cached statuses may be out of date.
    """
    now = services.overview()
    if Problem.WORKER in now.problems:
        raise services.Unavailable(now.problems[Problem.WORKER].removeprefix("worker: "))
    # "absent" selects members that left and have since been dropped from the member list.
    return with_this_node(now.me, services.members("all") + services.members("absent"))


def has_worker() -> bool:
    """Return False if the database may lack recent changes, because no worker responds."""
    with suppress(*NO_NODE):
        # This call has no cached result, so it notices a worker that has only just begun to hang.
        services.members("absent")
        return not services.stale_for()
    return False


def member_names() -> dict[str, str]:
    """Return the display name of each member by node ID, or an empty dict if no node is running."""
    views = []
    with suppress(*NO_NODE):
        views += with_this_node(services.overview().me, services.members("all"))
        # Unlike the calls above, this one has no cached result while the worker is down.
        views += services.members("absent")
    return {view.node_id: display_name(view.record) for view in views}


def headline(health: services.Health) -> summaries.Headline:
    """Return the one-line health summary that the status page shows.

    If the summary is about suspected or lost members, add the time when the first of them stopped
    responding.
    """
    counts = health.overview.by_status
    silent = (services.members(status) for status in ("suspected", "lost") if counts[status])
    head = summaries.headline(health, [view for views in silent for view in views], {})
    return head._replace(text=f"{head.text} since {moment(head.since)}") if head.since else head


def warn_about_health(request: HttpRequest, without_worker: str = "") -> None:
    """Add a warning message if the node is degraded or isolated, or doesn't respond.

    A single node without bootstrap peers is isolated by design, so that alone causes no warning.
    `request.current_app` must be the name of the admin site. The sentence `without_worker` is
    appended if the node's worker doesn't respond.
    """
    try:
        health = services.health()
        head = headline(health)
    except NO_NODE as error:
        messages.warning(request, code_spans(f"{error}. {without_worker}".strip()))
        return
    if health.status == "healthy" or not (head.tone == "warn" or settings.GOSSIP.bootstrap_peers):
        return
    text = format_html("This node is {}: {}.", health.status, head.text)
    if without_worker and Problem.WORKER in health.overview.problems:
        text = format_html("{} {}", text, without_worker)
    # The project may have unregistered the Node page.
    with suppress(NoReverseMatch):
        if request.user.has_perm("gossip.view_noderow"):
            url = reverse("admin:gossip_noderow_changelist", current_app=request.current_app)
            text = format_html('{} <a href="{}" class="gossip-link">What to do</a>', text, url)
    messages.warning(request, text)


class GossipAdmin(admin.ModelAdmin):  # type: ignore[type-arg]  # not generic at run time
    """A model admin whose pages warn about the node's health.

    If a view fails because no node responds, the user gets an explanation with status 503.
    """

    class Media:
        css = {"all": ("gossip/admin.css",)}  # noqa: RUF012  # Django expects a dict

    show_facets = admin.ShowFacets.NEVER

    def own_urls(self) -> list[URLPattern]:
        """Return the URL patterns that this model admin has in addition to Django's."""
        return []

    def get_urls(self) -> list[URLPattern]:
        """Return all URL patterns, with the health warning added to each view."""
        # Our patterns must come first, because Django's patterns match any path as an object ID.
        urls = [*self.own_urls(), *super().get_urls()]
        for url in urls:
            url.callback = self._with_warning(url.callback)
        return urls

    def get_search_results(
        self, _request: HttpRequest, queryset: QuerySet[Any], _search_term: str
    ) -> tuple[QuerySet[Any], bool]:
        """Return the queryset unchanged, because each list does its own search.

        Django's search would read the whole table of entries, and the other lists have no table.
        """
        return queryset, False

    def _with_warning(self, view: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(view)
        def wrapper(request: HttpRequest, *arguments: Any, **options: Any) -> Any:
            request.current_app = self.admin_site.name
            try:
                response = view(request, *arguments, **options)
            except NO_NODE as error:
                return self.nothing_to_show(request, error)
            # Add the health warning only to a page that is about to be rendered. If we added it to
            # a redirect, the next page would show the warning twice.
            if isinstance(response, TemplateResponse) and response.status_code == HTTPStatus.OK:
                self.warn(request)
            return response

        return wrapper

    def warn(self, request: HttpRequest) -> None:
        """Add the health warning, if any, to the page that is about to be rendered."""
        warn_about_health(request)

    def has_module_permission(self, request: HttpRequest) -> bool:
        """Check the permission as usual, and add the health warning on the index pages.

        The warning is added here because the index view belongs to the project's `AdminSite`, which
        we can't change, and calls only the permission methods of a model admin. That view calls
        this method several times, so a flag on the request prevents duplicate warnings.

        The main index page of a site that embeds the node has no warning.
        """
        allowed, match = super().has_module_permission(request), request.resolver_match
        pages = [("app_list", {"app_label": "gossip"})]
        if not settings.GOSSIP.embedded:
            pages.append(("index", {}))
        if (
            allowed
            and match is not None
            and (match.url_name, match.kwargs) in pages
            # Show the warning only to a user who may use one of the app's pages.
            and any(self.get_model_perms(request).values())
            and not hasattr(request, "gossip_health_checked")
        ):
            vars(request).update(gossip_health_checked=True, current_app=self.admin_site.name)
            warn_about_health(request)
        return allowed

    def url(self, name: str) -> str:
        """Return the path of the URL named `gossip_<name>` in this admin site."""
        return reverse(f"admin:gossip_{name}", current_app=self.admin_site.name)

    def page(
        self, request: HttpRequest, name: str, status: int = 200, **context: Any
    ) -> TemplateResponse:
        """Return a response that renders the template `gossip/admin/<name>.html`."""
        shared = self.admin_site.each_context(request) | {"opts": self.opts}
        return TemplateResponse(
            request, f"gossip/admin/{name}.html", shared | context, status=status
        )

    def nothing_to_show(
        self, request: HttpRequest, error: Exception, **context: Any
    ) -> TemplateResponse:
        """Return a 503 page that explains why the node's data is unavailable.

        Raises:
            PermissionDenied: The user has no view permission. Django's views load the object
                before they check permissions, so the check may not have happened yet.
        """
        if not self.has_view_permission(request):
            raise PermissionDenied
        return self.no_node_page(request, error, **context)

    def no_node_page(
        self, request: HttpRequest, error: Exception, **context: Any
    ) -> TemplateResponse:
        """Return a 503 page that shows `error`. The caller must check the user's permission."""
        title = str(self.opts.verbose_name_plural).capitalize()
        texts = {"message": code_spans(str(error).removesuffix(".")), "hint": hint(error)}
        response = self.page(request, "no_node", 503, title=title, **texts, **context)
        add_never_cache_headers(response)
        return response
