"""The Members pages of the admin: the list, each member's page and the Forget action."""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, ClassVar, Final
from urllib.parse import urlencode

from django.contrib import messages
from django.contrib.admin.models import DELETION, LogEntry
from django.contrib.contenttypes.models import ContentType
from django.core.exceptions import PermissionDenied
from django.db import DatabaseError
from django.db.models import Model
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect, QueryDict
from django.template.response import TemplateResponse
from django.urls import URLPattern, path
from django.utils.html import format_html, format_html_join

from gossip import services
from gossip.admin import live
from gossip.admin.changelist import alias
from gossip.admin.hints import explain
from gossip.admin.read_only import MemoryListAdmin, badge, column, fieldset, with_note
from gossip.core.errors import GossipError
from gossip.core.members.record import PeerRecord
from gossip.core.stats import MemberView
from gossip.dashboard import rows, summaries
from gossip.dashboard.rows import STATUS_TEXTS, display_name
from gossip.models import PeerRow
from gossip.services import dispatch
from gossip.texts.escaping import in_line, literal, visible

FORGET_AT_ONCE: Final = 500
"""The maximum number of members that one "Forget members" form lists.

Each member is a form field, and by default Django rejects requests with more than 1,000 fields.
"""
RECENT_EVENTS: Final = 10
"""The maximum number of events on a member's page."""
MAX_STORED: Final = 1_000
"""The maximum number of stored members that are listed while no node is running."""
_PROBLEMS_FIRST: Final = ("lost", "suspected", "active", "inactive")
_LIST_QUERY: Final = "_changelist_filters"
"""The parameter in which Django passes a list's query string on to the pages that it links to."""

# The admin shows these names. Setting them in the model's `Meta` would require a migration.
_options = PeerRow._meta  # noqa: SLF001  (documented)
_options.verbose_name, _options.verbose_name_plural = "member", "members"


def member_details(record: PeerRecord) -> dict[str, str]:
    """Return a member's name, ID, URLs and other details, as a dict of labels and values."""
    return {
        "Name": visible(record.name),
        "Node ID": visible(record.node_id),
        "HTTP URL": visible(record.api_endpoint or ""),
        "Gossip URL": _gossip_url(record.gossip_endpoint),
        "Public key": visible(record.public_key),
        "Region": visible(record.region),
        "Tags": format_html_join(" ", '<code class="tag">{}</code>', zip(rows.shown_tags(record))),
        "Version": visible(record.software or f"protocol {record.version}"),
    }


class MemberAdmin(MemoryListAdmin):
    """Shows the members as this node currently sees them."""

    list_display = (
        column("Member", "name"),
        column("Status", "status"),
        column("Last seen", "seen"),
        column("Connection"),
        column("Version", "software"),
        column("Tags"),
    )
    search_help_text = "Search by name, ID, gossip URL, region, tag or status."
    filters: ClassVar = {
        text: lambda view, status=status: view.status == status
        for status, text in STATUS_TEXTS.items()
    }
    sort_keys: ClassVar[Mapping[str, Callable[[Any], Any]]] = {
        "name": lambda view: display_name(view.record).lower(),
        "status": lambda view: _PROBLEMS_FIRST.index(view.status),
        "seen": rows.last_seen_at,
        "software": rows.version_order,
    }

    def own_urls(self) -> list[URLPattern]:
        """Return the URL pattern of the Forget page."""
        forget = self.admin_site.admin_view(self.forget_view)
        return [path("forget/", forget, name="gossip_forget")]

    # The list of members

    def changelist_view(self, request: HttpRequest, extra_context: Any = None) -> HttpResponse:
        """Show the list, with a button to forget any lost members if the user has permission."""
        context = {}
        if may_forget(request) and (lost := services.overview().lost):
            context = {"lost": lost, "forget_url": self._forget_url(request)}
        return super().changelist_view(request, context | (extra_context or {}))

    def items(self) -> list[MemberView]:
        """Return the members in the order lost, suspected, active and left, and then by name.

        This node is the first of the members with its status.
        """
        me, *others = live.all_members()
        others.sort(key=self.sort_keys["name"])
        return sorted([me, *others], key=self.sort_keys["status"])

    def searched_texts(self, item: MemberView) -> Iterable[str]:
        """Return the member's name, ID, gossip URL, region, tags and status."""
        record = item.record
        fields = record.name, record.node_id, record.gossip_endpoint or "", record.region
        return *fields, *rows.tag_texts(record), STATUS_TEXTS[item.status]

    def rows(self, request: HttpRequest, items: Iterable[MemberView]) -> list[Model]:
        """Return a row for each member."""
        me = services.overview().me
        return [self._member_row(request, view, me) for view in items]

    def _member_row(self, request: HttpRequest, view: MemberView, me: PeerRecord) -> Model:
        shown, is_me = rows.member_row(view, me.last_seen), view.node_id == me.node_id
        status = badge(shown.status_text)
        is_gone = view.silent_since or not (view.linked or view.forgotten)
        if may_forget(request) and not is_me and is_gone:
            url = self._forget_url(request, node_id=view.node_id)
            status = format_html('{} <a href="{}" class="gossip-link">Forget…</a>', status, url)
        connection = "not responding" if view.silent_since else shown.link or "none"
        facts = member_details(view.record) | {
            "Member": with_note(shown.name, _gossip_url(view.record.gossip_endpoint)),
            "Status": status,
            "Last seen": shown.ago,
            "Connection": "this node" if is_me else connection,
            "Data": shown.data,
        }
        return self.row(alias(view.node_id), view=view, facts=facts)

    def nothing_to_show(
        self, request: HttpRequest, error: Exception, **context: Any
    ) -> TemplateResponse:
        """Return a 503 page that shows the error and lists the members stored in the database."""
        stored = _stored_members() if self.has_view_permission(request) else []
        return super().nothing_to_show(request, error, stored=stored, **context)

    # A member's page

    def get_object(self, request: HttpRequest, object_id: str, _from_field: Any = None) -> Any:
        """Return the row of the member with this ID, or None if there is no such member."""
        views = [view for view in live.all_members() if view.node_id == literal(object_id)]
        return next(iter(self.rows(request, views)), None)

    def get_fieldsets(self, request: HttpRequest, obj: Any = None) -> Any:
        """Return the member's status and details, and its history if the user may view it."""
        labels = "Status", "Last seen", "Connection", "Data"
        sections = [
            fieldset("Current state", [(label, obj.facts[label]) for label in labels]),
            fieldset("Details", member_details(obj.view.record).items()),
        ]
        if request.user.has_perm("gossip.view_historyrow"):
            sections.append(fieldset("Recent history", _recent_events(obj.view.node_id)))
        return sections

    def render_change_form(
        self, request: HttpRequest, context: Any, *arguments: Any, **options: Any
    ) -> Any:
        """Show the member's name instead of its ID in the heading and the breadcrumbs."""
        context["subtitle"] = context["original"] = display_name(context["original"].view.record)
        return super().render_change_form(request, context, *arguments, **options)

    # The Forget page, which removes members from the cluster

    def forget_view(self, request: HttpRequest) -> HttpResponse:
        """Ask for confirmation, and then forget members.

        The `node_id` parameters select the members. Without any, the confirmation page offers the
        lost members, up to `FORGET_AT_ONCE`.
        """
        if not may_forget(request):
            raise PermissionDenied
        wanted = request.POST.getlist("node_id") or request.GET.getlist("node_id")
        back = self.url("peerrow_changelist")
        if query := _list_query(request):
            back += f"?{query}"
        if request.method == "POST":
            self._forget(request, wanted)
            return HttpResponseRedirect(back)
        try:
            others = live.all_members()[1:]
        except live.NO_NODE as error:
            # Don't use `nothing_to_show()` for this error page. It requires the view permission,
            # which a user doesn't need in order to forget members.
            return self.no_node_page(request, error)
        chosen = [
            (view.node_id, display_name(view.record))
            for view in others
            if view.node_id in wanted or (not wanted and view.status == "lost")
        ]
        members, more = chosen[:FORGET_AT_ONCE], len(chosen[FORGET_AT_ONCE:])
        return self.page(
            request, "forget", title="Forget members", members=members, more=more, back=back
        )

    def _forget(self, request: HttpRequest, node_ids: list[str]) -> None:
        names, forgotten = live.member_names(), {}
        for node_id in node_ids:
            name = names.get(node_id) or rows.short_id(node_id)
            try:
                services.forget(node_id)
            except (services.UnknownMember, services.ForgetRefused) as error:
                messages.error(request, in_line(str(error).replace(f"'{node_id}'", f"'{name}'")))
            except GossipError as error:
                # The node is down or isn't responding, so skip the remaining members. Each further
                # attempt could wait for a timeout.
                messages.error(request, explain(error))
                break
            else:
                forgotten[node_id] = name
        if not forgotten:
            return
        _log_forgotten(request, forgotten)
        who = f"{len(forgotten)} members" if len(forgotten) > 1 else next(iter(forgotten.values()))
        text = f"Forgotten: {who}. A forgotten member is listed as “left” for a short time."
        messages.success(request, text)

    def _forget_url(self, request: HttpRequest, **parameters: str) -> str:
        if query := _list_query(request):
            parameters[_LIST_QUERY] = query
        return f"{self.url('forget')}?{urlencode(parameters)}".removesuffix("?")


def may_forget(request: HttpRequest) -> bool:
    """Return True if the user has permission to forget members."""
    return request.user.has_perm("gossip.delete_peerrow")


def _gossip_url(endpoint: str | None) -> str:
    return visible(endpoint or "outbound connections only")


def _list_query(request: HttpRequest) -> str:
    """Return the search, filter and order of the list that the user is on or came from.

    The page number is left out, because that page may not exist once members have been forgotten.
    """
    query = QueryDict(request.GET[_LIST_QUERY]) if _LIST_QUERY in request.GET else request.GET
    return urlencode({name: query[name] for name in ("q", "only", "o") if name in query})


def _recent_events(node_id: str) -> list[tuple[str, str]]:
    try:
        records = [record for record in services.history() if record.subject == node_id]
    except services.Unavailable:
        return [("Events", "unknown, because the node's worker isn't responding")]
    lines = map(summaries.line, records[:RECENT_EVENTS])
    return [(it.clock, with_note(it.text, it.detail)) for it in lines] or [("Events", "none")]


def _stored_members() -> list[tuple[str, str, str]]:
    """Return the ID, gossip URL and region of up to `MAX_STORED` members in the database.

    The list is empty if the database can't be read. The `last_seen` column is left out, because it
    isn't kept up to date while a member stays connected. A dead member could therefore appear to
    have been seen more recently than a live one.
    """
    with suppress(DatabaseError, services.Unavailable):
        dispatch.check_store()
        stored = PeerRow.objects.order_by("node_id")[:MAX_STORED]
        return [
            (visible(node_id), _gossip_url(url), visible(region))
            for node_id, url, region in stored.values_list("node_id", "gossip_endpoint", "region")
        ]
    return []


def _log_forgotten(request: HttpRequest, names: dict[str, str]) -> None:
    """Record forgotten members in the admin's "Recent actions". `names` maps node IDs to names."""
    content_type = ContentType.objects.get_for_model(PeerRow)
    LogEntry.objects.bulk_create(
        LogEntry(
            user_id=request.user.pk,
            content_type_id=content_type.pk,
            object_id=alias(node_id),
            # The column holds at most 200 characters.
            object_repr=name[:200],
            action_flag=DELETION,
            change_message="Forgotten.",
        )
        for node_id, name in names.items()
    )
