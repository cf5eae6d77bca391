"""The Node page of the admin. Most of its texts are shared with the status page."""

import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from django.conf import settings
from django.db.models import Model
from django.http import HttpRequest, HttpResponse
from django.urls import NoReverseMatch
from django.utils.html import format_html, format_html_join

from gossip import services
from gossip.admin import live
from gossip.admin.members import may_forget, member_details
from gossip.admin.read_only import ReadOnlyAdmin, badge, fieldset, with_note
from gossip.api import statistics
from gossip.core.health import Problem, kind_of
from gossip.core.stats import Overview
from gossip.dashboard import facts, rows, summaries, texts
from gossip.dashboard.facts import Fact
from gossip.models import NodeRow
from gossip.texts.escaping import in_line
from gossip.texts.markup import code_spans


class NodeAdmin(ReadOnlyAdmin):
    """Shows this node's health, addresses, settings and counters."""

    def changelist_view(self, request: HttpRequest, extra_context: Any = None) -> HttpResponse:
        """Show the node's page instead of a list with a single row."""
        return self.change_view(request, str(NodeRow.ONLY), extra_context=extra_context)

    def change_view(
        self, request: HttpRequest, object_id: str, form_url: str = "", extra_context: Any = None
    ) -> HttpResponse:
        """Show the page with the title "Node" instead of Django's "View node"."""
        context = {"title": "Node", "subtitle": None} | (extra_context or {})
        return super().change_view(request, object_id, form_url, context)

    def warn(self, request: HttpRequest) -> None:
        """Add no warning, because the page starts with the node's health."""

    def get_object(self, _request: HttpRequest, _object_id: str, _from_field: Any = None) -> Model:
        """Return this node, regardless of the ID in the URL."""
        health = services.health()
        return self.row(NodeRow.ONLY, node_id=rows.display_name(health.overview.me), health=health)

    def get_fieldsets(self, request: HttpRequest, obj: Any = None) -> Any:
        """Return the sections of the page."""
        now = obj.health.overview
        gossip = _gossip_settings(now)
        shown = {fact.setting for fact in gossip}
        others = [fact for fact in facts.configuration() if fact.setting not in shown]
        refused = [(it["words"], with_note(it["count"], it["reason"])) for it in facts.refused(now)]
        counters = facts.counters(now, statistics.read(now))
        if Problem.WORKER in now.problems:
            # The counters are the last ones that the worker reported, and may be very old.
            counters = {}
        return [
            fieldset("Health", _health(request, obj.health, self.url), "health"),
            fieldset("Cluster", _cluster(now).items(), "half"),
            fieldset("This node", member_details(now.me).items(), "half"),
            fieldset("Gossip settings", _setting_fields(gossip, now), "half", "settings"),
            fieldset("Other settings", _setting_fields(others, now), "half", "settings"),
            *(
                fieldset(title, [(it.label, it.value) for it in group], "half", "counts")
                for title, group in counters.items()
            ),
            fieldset("Refused input", refused or [("Since the node started", "none")], "counts"),
        ]


def _health(
    request: HttpRequest, health: services.Health, url: Callable[[str], str]
) -> Iterator[tuple[str, str]]:
    """Yield the health status, and then each reason with its explanation and remedy."""
    head = live.headline(health)
    yield "Status", format_html("{} {}", badge(health.status), head.text)
    reasons = [(reason, texts.explain_reason(reason)) for reason in health.reasons]
    # Also explain the summary next to the status, unless one of the health reasons already does.
    if all(explanation.name != head.word.name for _, explanation in reasons):
        reasons.insert(0, ("", head.word))
    for reason, explanation in reasons:
        lines = [format_html("<code>{}</code>", texts.as_html(in_line(reason)))] if reason else []
        lines.append(code_spans(explanation.meaning))
        # The headline's advice is more specific, because it names the lost members.
        if advice := (head.word if explanation.name == head.word.name else explanation).advice:
            lines.append(format_html("<strong>What to do:</strong> {}", advice))
        if explanation.name == Problem.LOST and may_forget(request):
            with suppress(NoReverseMatch):  # A project may have unregistered the list of members.
                lines.append(format_html('<a href="{}">Forget members</a>', url("forget")))
        yield explanation.title, format_html_join("", "<div>{}</div>", zip(lines))


def _cluster(now: Overview) -> dict[str, str]:
    last_round = now.stats.last_gossip_time
    is_stale = Problem.WORKER in now.problems
    members = "unknown" if is_stale else summaries.by_status(now.by_status)
    uptime = rows.duration(max(0, now.me.last_seen - now.started) // 1000)
    return {
        "Other members": members or "none",
        "Last gossip round": rows.ago(now.me.last_seen - last_round) if last_round else "none yet",
        "Entries": f"{now.live:,}, {facts.completeness(now)}",
        "Quota": "{size} of {limit} ({percent} %)".format_map(facts.quota(now)),
        "Uptime": "unknown" if is_stale else uptime,
        "Cluster name": settings.GOSSIP.cluster,
    }


def _gossip_settings(now: Overview) -> list[Fact]:
    """Return the protocol's main settings for display, such as the interval and the fanout.

    These are the nine environment variables that the protocol's specification defines.
    """
    node = settings.GOSSIP
    hops = f"{node.max_ttl} hop{'' if node.max_ttl == 1 else 's'}"
    if "max_ttl" not in node.given:
        hops = f"auto (at least {hops}, more in a large cluster)"
    suspicion = f"{node.suspicion_timeout:,} ms"
    if "suspicion_timeout" not in node.given:
        suspicion = f"auto (when probes fail, sent every {node.probe_interval:,} ms)"
    peers = "\n".join(node.bootstrap_peers) or "none"
    return [
        Fact("Public URL", now.me.gossip_endpoint or "none", "GOSSIP_PUBLIC_URL"),
        Fact("Bootstrap peers", peers, "GOSSIP_BOOTSTRAP_PEERS"),
        Fact("Gossip interval", f"{node.interval:,} ms", "GOSSIP_INTERVAL"),
        Fact("Fanout", f"{node.fanout} per round", "GOSSIP_FANOUT"),
        Fact("Hop limit", hops, "GOSSIP_MAX_TTL"),
        Fact("Heartbeat interval", f"{node.heartbeat_interval:,} ms", "GOSSIP_HEARTBEAT_INTERVAL"),
        Fact("Suspicion timeout", suspicion, "GOSSIP_SUSPICION_TIMEOUT"),
        Fact("Cleanup timeout", f"{node.cleanup_timeout:,} ms", "GOSSIP_CLEANUP_TIMEOUT"),
        Fact("Message history", f"{node.max_message_history:,} IDs", "GOSSIP_MAX_MESSAGE_HISTORY"),
    ]


def _setting_fields(configured: list[Fact], now: Overview) -> Iterator[tuple[str, str]]:
    """Yield the label and the HTML of each setting.

    The values come from this web process, but the node may run in a separate worker process. If the
    health check reports that a setting differs between processes, add a warning to its value.
    """
    # Each process that disagrees has its own reason, but `now.problems` keeps only one of them.
    reasons = [reason for reason in now.reasons if kind_of(reason) == Problem.SETTINGS]
    disputed = re.findall(r"\w+", " ".join(reasons))
    for fact in configured:
        value = format_html_join("", "<div>{}</div>", zip(fact.text.splitlines()))
        if fact.setting in disputed:
            caveat = "This is the web process's value. The worker may be using a different one."
            value = format_html("{}<strong>{}</strong>", value, caveat)
        yield fact.label, with_note(value, fact.setting)
