"""The status page at `/`, and the help that explains its messages."""

import asyncio
from contextlib import suppress
from typing import Any, Final, NamedTuple
from weakref import WeakKeyDictionary

from django.conf import settings
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect
from django.http.response import HttpResponseBase
from django.templatetags.static import static

import gossip
from gossip import services
from gossip.api.responses import own_sources
from gossip.core.stats import MemberView, Overview
from gossip.dashboard import charts, queries, summaries, texts
from gossip.dashboard.charts import picture
from gossip.dashboard.rows import clock, display_name, duration, iso, moment, shown_tags, size
from gossip.dashboard.summaries import headline
from gossip.services import SAMPLE, Health, Record

_OURS: Final = own_sources()
HEADERS: Final = {
    # Files only come from `own_sources`, and scripts cannot turn text into markup.
    "Content-Security-Policy": (
        f"default-src 'none'; script-src {_OURS}; style-src {_OURS}; img-src {_OURS};"
        " connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none';"
        " require-trusted-types-for 'script'; trusted-types 'none'"
    ),
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}

WITHIN: Final = 1.0
"""Seconds for the process that runs the node to return its history."""
TROUBLES: Final = 100
"""Latest records of problems that the page searches for the start of the current one."""
PIPS: Final = 120
"""Members drawn as dots: as many as a phone shows without scrolling."""
AT_ONCE: Final = 8
"""Pages that are built at once. A request that waits holds no data yet."""

_semaphores: Final = WeakKeyDictionary[asyncio.AbstractEventLoop, asyncio.Semaphore]()


async def status(request: HttpRequest) -> HttpResponseBase:
    """`GET /`."""
    if request.method == "OPTIONS":
        # The health check of HAProxy, unless another is configured.
        return HttpResponse(status=204, headers={"Allow": "GET, HEAD"})
    async with _semaphores.setdefault(asyncio.get_running_loop(), asyncio.Semaphore(AT_ONCE)):
        try:
            snapshot = await _read(queries.parse(request.GET))
        except (services.NoEngine, services.Unavailable) as error:
            cause = {"cause": str(error) if isinstance(error, services.Unavailable) else ""}
            return _page(request, "gossip/no_node.html", cause, 503, {"Retry-After": "1"})
        # In a thread: rendering takes too long for the event loop.
        return await asyncio.to_thread(
            lambda: _page(request, "gossip/status.html", _context(*snapshot))
        )


async def help_page(request: HttpRequest) -> HttpResponseBase:
    """`GET /help`: every kind of problem, with advice."""
    context = {"reasons": (texts.SUSPECTED, *texts.REASONS)}
    return _page(request, "gossip/help.html", context)


async def icon(_request: HttpRequest) -> HttpResponseBase:
    """`GET /favicon.ico`."""
    return HttpResponseRedirect(static("gossip/icon.svg"))


def _page(
    request: HttpRequest,
    template: str,
    context: dict[str, Any],
    status: int = 200,
    headers: dict[str, str] | None = None,
) -> HttpResponse:
    # Not at the top: only nodes whose pages are read pay for it.
    from django.template.loader import get_template

    shared = {
        "software": gossip.__version__,
        "root": request.path.removesuffix("help"),
        "embedded": settings.GOSSIP.embedded,
    }
    body = get_template(template).render(shared | context).encode()
    length = {"Content-Length": str(len(body))}
    content = b"" if request.method == "HEAD" else body
    return HttpResponse(content, status=status, headers=HEADERS | length | (headers or {}))


class HistoryPage(NamedTuple):
    """Records of the node's history, newest first."""

    records: list[Record]
    samples: list[Record]
    troubles: list[Record]
    ends: list[Record]

    def began(self) -> dict[str, int]:
        """When each kind of unresolved problem began."""
        over = {end.subject: end.number for end in self.ends[::-1]}
        # The newest beginning counts: a node that crashed recorded no end of the one before.
        troubles = self.troubles[::-1]
        lasting = (each for each in troubles if each.number > over.get(each.subject, 0))
        return {trouble.subject: trouble.at for trouble in lasting}


_Snapshot = tuple[
    queries.PageParams, Health, list[MemberView], queries.DataPage, HistoryPage | None, int
]


async def _read(query: queries.PageParams) -> _Snapshot:
    health, all_members = await services.ahealth(), await services.amembers("all")
    data, history = await _data(query, health.overview), None
    # Only the process that runs the node knows the history. The page shows the rest without it.
    with suppress(TimeoutError, services.NoEngine, services.Unavailable):
        async with asyncio.timeout(WITHIN):
            await services.ask_for_links()
            history = HistoryPage(
                await services.ahistory(before=query.before or None, limit=queries.ROWS + 1),
                await services.ahistory(SAMPLE, limit=charts.MINUTES),
                await services.ahistory("trouble", limit=TROUBLES),
                await services.ahistory("trouble_over", limit=TROUBLES),
            )
    return query, health, all_members, data, history, services.watch_counts().watching


async def _data(query: queries.PageParams, now: Overview) -> queries.DataPage:
    """Return one page of the data, or why there is none: the rest of the page matters more."""
    # The listing would wait for seconds before it says the same.
    if any(reason.startswith(("catching-up", "refused")) for reason in now.reasons):
        return queries.DataPage([], "", "this node is catching up")
    try:
        return await queries.data(query, now.me.last_seen)
    except services.Unavailable as refusal:
        return queries.DataPage([], "", str(refusal))


def _context(
    query: queries.PageParams,
    health: Health,
    all_members: list[MemberView],
    data: queries.DataPage,
    history: HistoryPage | None,
    watching: int,
) -> dict[str, Any]:
    now = health.overview.me.last_seen
    members = queries.members(query, all_members, now)
    records, samples = (history.records, history.samples) if history else ([], [])
    head = headline(health, all_members, history.began() if history else {})
    listed = [view.status for view in all_members if view.status != "inactive"]
    listed.sort(key=("lost", "suspected", "active").index)
    more = len(records) > queries.ROWS
    return {
        "query": query,
        "statuses": queries.STATUSES,
        "node": _node(health, now),
        "health": health,
        "head": head,
        "since": None if head.since is None else (iso(head.since), moment(head.since)),
        "reasons": [(reason, texts.explain_reason(reason)) for reason in health.overview.reasons],
        "silent": sum(view.silent_since is not None for view in all_members),
        "picture": picture(health.overview.me, all_members),
        "members": members,
        "sorts": {name: query.link(sort=name, page=1) for name in queries.SORTS},
        "members_before": query.link(page=query.page - 1) if members.first > 1 else "",
        "members_behind": query.link(page=query.page + 1) if members.last < members.found else "",
        "pips": listed[:PIPS],
        "pips_left_out": max(0, len(listed) - PIPS),
        "data": data,
        "lacking": _lacks_keys(health.overview),
        "data_behind": query.link(after=data.next_after) if data.next_after else "",
        "data_first": query.link(after="") if query.after else "",
        "lines": [summaries.line(record) for record in records[: queries.ROWS]],
        "history_behind": query.link(before=records[queries.ROWS - 1].number) if more else "",
        "history_first": query.link(before=0) if query.before else "",
        "history_known": history is not None,
        "figures": charts.figures(samples),
        "minutes": len(samples),
        "groups": _groups(health, watching),
        "refused": _refused(health),
    }


def _node(health: Health, now: int) -> dict[str, Any]:
    overview = health.overview
    return {
        "me": overview.me,
        "called": display_name(overview.me),
        "tags": shown_tags(overview.me),
        "clock": clock(now),
        "started": iso(overview.started),
        "uptime": duration(max(0, now - overview.started) // 1000),
        "size": size(overview.state_bytes),
        "quota": size(overview.max_state_bytes),
        "percent": int(100 * overview.quota_used),
    }


def _lacks_keys(now: Overview) -> bool:
    return not now.complete or now.damaged > 0 or now.withheld > 0


def _groups(health: Health, watching: int) -> list[dict[str, Any]]:
    now = health.overview
    seconds = max(1.0, (now.me.last_seen - now.started) / 1000)
    gauges = {
        "links": now.links,
        "selfDoubt": now.self_doubt,
        "answerTimeout": round(now.answer_timeout * 1000),
        "watchers": watching,
    }

    def row(counter: texts.Counter) -> dict[str, Any]:
        if counter.gauge:
            return {"counter": counter, "value": f"{gauges[counter.name]:,}"}
        value = getattr(now.stats, _snake(counter.name))
        rate = value / seconds
        shown = f"{rate:,.1f}/s" if rate >= 0.05 else ""
        return {"counter": counter, "value": f"{value:,}", "rate": shown}

    return [
        {"title": group.title, "rows": [row(counter) for counter in group.counters]}
        for group in texts.COUNTERS
    ]


def _refused(health: Health) -> list[dict[str, Any]]:
    """Return the refused input by reason, the most frequent first."""
    counted = health.overview.stats.refused
    return [
        {"reason": reason, "words": texts.REFUSED.get(reason, reason), "count": f"{count:,}"}
        for reason, count in sorted(counted.items(), key=lambda item: (-item[1], item[0]))
    ]


def _snake(name: str) -> str:
    return "".join(f"_{letter.lower()}" if letter.isupper() else letter for letter in name)
