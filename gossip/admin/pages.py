"""The pages of the running node: Node, Members and History. The texts are the status page's."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Any, ClassVar, Final
from urllib.parse import urlencode

from django.conf import settings
from django.contrib import messages
from django.core.exceptions import PermissionDenied
from django.db.models import Model
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect
from django.urls import URLPattern, path
from django.utils.html import format_html, format_html_join
from django.views.generic import RedirectView

from gossip import services
from gossip.admin import live
from gossip.admin.changelist import alias
from gossip.admin.live import LiveAdmin, column, fieldset
from gossip.core.errors import GossipError
from gossip.core.members.record import PeerRecord
from gossip.core.stats import MemberView
from gossip.dashboard import facts, rows, summaries, texts
from gossip.dashboard.rows import STATUS_TEXTS, display_name
from gossip.models import NodeRow, PeerRow
from gossip.utils.escaping import in_line, literal, visible

FORGET_AT_ONCE: Final = 500
"""The most members in one form: Django accepts at most 1,000 fields in a request."""
RECENT: Final = 10
"""Events on the page of a member."""

# The admin shows these names. In the model's `Meta` they would need a migration.
_options = PeerRow._meta  # noqa: SLF001  (documented)
_options.verbose_name, _options.verbose_name_plural = "member", "members"


class NodeAdmin(LiveAdmin):
    """This node: what `/gossip/health` and `/gossip/stats` say, and its settings."""

    def own_urls(self) -> list[URLPattern]:
        """Return the addresses that its parts and the history had."""
        now = {"refused": "noderow", "history": "historyrow", "aside": "entryrow"}
        return [_moved(self, name, model) for name, model in now.items()]

    def changelist_view(self, request: HttpRequest, extra_context: Any = None) -> HttpResponse:
        """Show the one node at once."""
        context = {"title": "Node", "subtitle": None} | (extra_context or {})
        return self.change_view(request, str(NodeRow.ONLY), extra_context=context)

    def warn(self, request: HttpRequest) -> None:
        """Add nothing: the page begins with the health."""

    def get_object(self, _request: HttpRequest, _object_id: str, _from_field: Any = None) -> Model:
        """Return this node, whatever the id."""
        health = services.health()
        return self.row(NodeRow.ONLY, node_id=display_name(health.overview.me), health=health)

    def get_fieldsets(self, _request: HttpRequest, obj: Any = None) -> Any:
        """Return the health, then what an operator needs most."""
        now, node = obj.health.overview, settings.GOSSIP
        last, quota = now.stats.last_gossip_time, facts.quota(now)
        cluster = {
            "Other members": summaries.by_status(now.by_status) or "none",
            "Last gossip round": last and rows.ago(now.me.last_seen - last),
            "Entries": f"{now.live:,}, {facts.completeness(now)}",
            "Quota": "{size} of {limit} ({percent} %)".format_map(quota),
            "Uptime": rows.duration(max(0, now.me.last_seen - now.started) // 1000),
            "Cluster name": node.cluster,
            "Bootstrap peers": "\n".join(node.bootstrap_peers) or "none",
        }
        configured = [(it.label, _noted(it.text, it.setting)) for it in facts.configuration()]
        refused = [(it["words"], _noted(it["count"], it["reason"])) for it in facts.refused(now)]
        groups = facts.counters(now, services.watch_counts().watching)
        return [
            fieldset("Health", _health(obj.health)),
            fieldset("Cluster", cluster.items(), "half"),
            fieldset("This node", _about(now.me).items(), "half"),
            fieldset("Settings", configured, "half"),
            fieldset(
                "Refused input", refused or [("Since the start", "nothing")], "half", "counts"
            ),
            *(
                fieldset(title, [(it.label, it.value) for it in group], "half", "counts")
                for title, group in groups.items()
            ),
        ]


class MemberAdmin(LiveAdmin):
    """The members as this node sees them now, those in trouble first."""

    list_display = (
        *(column("Member", "name"), column("Status", "trouble"), column("Last seen", "seen")),
        *(column("Link"), column("Version", "software"), column("Tags")),
    )
    search_help_text = "Finds a part of a name, id, address, region, tag or status."
    filters: ClassVar = {
        text: lambda view, status=status: view.status == status  # type: ignore[misc]
        for status, text in STATUS_TEXTS.items()
    }
    orders: ClassVar = {
        "name": lambda view: display_name(view.record).lower(),
        "trouble": lambda view: ("lost", "suspected", "active", "inactive").index(view.status),
        "seen": rows.last_sign,
        "software": lambda view: view.record.software,
    }

    def own_urls(self) -> list[URLPattern]:
        """Return the page that forgets, and the address that the list had."""
        forget = self.admin_site.admin_view(self.forget_view)
        return [
            path("now/members/forget/", forget, name="gossip_forget"),
            _moved(self, "members", "peerrow"),
        ]

    def items(self) -> list[MemberView]:
        """Return the members: those in trouble, then this node, then the others."""
        me, *others = live.all_members()
        return sorted([me, *sorted(others, key=self.orders["name"])], key=self.orders["trouble"])

    def texts(self, view: MemberView) -> Iterable[str]:
        """Return what a search reads."""
        record = view.record
        fields = record.name, record.node_id, record.gossip_endpoint or "", record.region
        return *fields, *rows.tag_texts(record), STATUS_TEXTS[view.status]

    def rows(self, request: HttpRequest, views: Iterable[MemberView]) -> list[Model]:
        """Return the members with their facts."""
        me, may_forget = services.overview().me, request.user.has_perm("gossip.delete_peerrow")
        found = []
        for view in views:
            shown, is_me = rows.member_row(view, me.last_seen), view.node_id == me.node_id
            status = _badge(shown.status_text)
            if may_forget and not is_me and (view.silent_since or not view.linked):
                forget = f"{self.url('forget')}?{urlencode({'node_id': view.node_id})}"
                status += format_html(' <a href="{}">Forget…</a>', forget)
            link = "does not answer" if view.silent_since else shown.link or "none"
            its = {
                "Member": _noted(shown.name, view.record.gossip_endpoint or "cannot be dialed"),
                "Status": status,
                "Last seen": shown.ago,
                "Link": "this node" if is_me else link,
                "Data": shown.data,
            }
            found.append(self.row(alias(view.node_id), view=view, facts=its | _about(view.record)))
        return found

    def get_object(self, request: HttpRequest, object_id: str, _from_field: Any = None) -> Any:
        """Return the member with this id, or None."""
        views = [view for view in live.all_members() if view.node_id == literal(object_id)]
        return next(iter(self.rows(request, views)), None)

    def get_fieldsets(self, request: HttpRequest, obj: Any = None) -> Any:
        """Return how the member is, who it is, and what happened to it."""
        state = [(label, obj.facts[label]) for label in ("Status", "Last seen", "Link", "Data")]
        found = [fieldset("Now", state), fieldset("Member", _about(obj.view.record).items())]
        # Only a running worker knows the history.
        with suppress(services.Unavailable):
            records = services.history() if request.user.has_perm("gossip.view_historyrow") else []
            if lines := [summaries.line(it) for it in records if it.subject == obj.view.node_id]:
                events = [(it.clock, _noted(it.text, it.detail)) for it in lines[:RECENT]]
                found.append(fieldset("Recent history", events))
        return found

    def render_change_form(self, request: HttpRequest, context: Any, *rest: Any, **how: Any) -> Any:
        """Call the member by its name."""
        context["subtitle"] = context["original"] = display_name(context["original"].view.record)
        return super().render_change_form(request, context, *rest, **how)

    def changelist_view(self, request: HttpRequest, extra_context: Any = None) -> HttpResponse:
        """Return the list, with a button that forgets the lost members."""
        lost = request.user.has_perm("gossip.delete_peerrow") and services.overview().lost
        return super().changelist_view(request, {"lost": lost} | (extra_context or {}))

    def forget_view(self, request: HttpRequest) -> HttpResponse:
        """Ask for confirmation, then forget the given members, or those that are lost."""
        if not request.user.has_perm("gossip.delete_peerrow"):
            raise PermissionDenied
        wanted = request.POST.getlist("node_id") or request.GET.getlist("node_id")
        if request.method != "POST":
            chosen = [
                (view.node_id, display_name(view.record))
                for view in live.all_members()[1:]
                if view.node_id in wanted or (not wanted and view.status == "lost")
            ]
            members, more = chosen[:FORGET_AT_ONCE], len(chosen[FORGET_AT_ONCE:])
            return self.page(request, "forget", title="Forget members", members=members, more=more)
        names, forgotten = live.member_names(), []
        for node_id in wanted:
            try:
                services.forget(node_id)
            except GossipError as error:
                messages.error(request, str(error))
            else:
                forgotten.append(names.get(node_id, node_id))
        if forgotten:
            who = forgotten[0] if len(forgotten) == 1 else f"{len(forgotten)} members"
            text = f"Forgotten: {who}. Each node that hears of it lists it as left for a minute."
            messages.success(request, text)
        return HttpResponseRedirect(self.url("peerrow_changelist"))


class HistoryAdmin(LiveAdmin):
    """What happened to the node in the last days, the newest first."""

    list_display = (column("When"), column("What"))
    list_display_links = None
    filters: ClassVar = {"trouble": lambda line: line.trouble}

    def items(self) -> list[summaries.HistoryLine]:
        """Return the events."""
        return [summaries.line(record) for record in services.history()]

    def texts(self, line: summaries.HistoryLine) -> Iterable[str]:
        """Return what a search reads."""
        return line.text, line.detail, line.clock

    def rows(self, _request: HttpRequest, lines: Iterable[summaries.HistoryLine]) -> list[Model]:
        """Return the events with their facts."""
        return [
            self.row(it.number, facts={"When": it.clock, "What": _noted(it.text, it.detail)})
            for it in lines
        ]


def _moved(owner: LiveAdmin, name: str, model: str) -> URLPattern:
    site = owner.admin_site
    target = f"{site.name}:gossip_{model}_changelist"
    view = RedirectView.as_view(pattern_name=target, query_string=True)
    return path(f"now/{name}/", site.admin_view(view), name=f"gossip_{name}")


def _health(health: services.Health) -> Iterable[tuple[str, str]]:
    head = live.headline(health)
    yield "Status", format_html("{} {}", _badge(health.status), head.text)
    reasons = [(reason, texts.explain_reason(reason)) for reason in health.reasons]
    if all(word != head.word for _, word in reasons):
        reasons.insert(0, ("", head.word))
    for reason, word in reasons:
        advice = word.advice and format_html("<strong>What to do:</strong> {}", word.advice)
        parts = reason and format_html("<code>{}</code>", in_line(reason)), word.meaning, advice
        yield word.title, format_html_join("", "<div>{}</div>", zip(filter(None, parts)))


def _about(record: PeerRecord) -> dict[str, str]:
    return {
        "Name": visible(record.name),
        "Id": visible(record.node_id),
        "Address": visible(record.api_endpoint or ""),
        "For peers": visible(record.gossip_endpoint or "none: outbound connections only"),
        "Public key": visible(record.public_key),
        "Region": visible(record.region),
        "Tags": format_html_join(" ", '<code class="tag">{}</code>', zip(rows.shown_tags(record))),
        "Version": visible(record.software or f"protocol {record.version}"),
    }


def _badge(status: str) -> str:
    return format_html('<span class="gossip-status {0}">{0}</span>', status)


def _noted(text: str, note: str) -> str:
    return format_html('{} <div class="quiet">{}</div>', text, note)
