"""What the status page says about this node: its state, its settings and its counters."""

from typing import Any, NamedTuple

from django.conf import settings

from gossip.core.health import Problem
from gossip.core.stats import MemberView, Overview
from gossip.dashboard import texts
from gossip.dashboard.rows import duration, size


class Fact(NamedTuple):
    label: str
    text: str
    setting: str
    """The variable that decides it."""


def quota(now: Overview) -> dict[str, Any]:
    # Not the quota minus `state_bytes`: that counts tombstones, which have room of their own.
    room = round(now.max_state_bytes * max(0.0, 1 - now.quota_used))
    return {
        "size": size(now.state_bytes),
        "limit": size(now.max_state_bytes),
        "room": size(room),
        "percent": int(100 * now.quota_used),
    }


def encryption(members: list[MemberView]) -> dict[str, int]:
    """Count the links to members, and those that keys or TLS encrypt."""
    kinds = [view.encryption for view in members if view.encryption]
    return {"links": len(kinds), "encrypted": len(kinds) - kinds.count("none")}


def completeness(now: Overview) -> str:
    """Say whether this node has the data of its cluster."""
    for problem in (Problem.REFUSED, Problem.PROVISIONAL, Problem.CATCHING_UP, Problem.BEHIND):
        if problem in now.problems:
            return problem.replace("-", " ")
    if now.damaged:
        return f"{now.damaged:,} damaged"
    return "caught up" if now.complete else "incomplete"


def configuration() -> list[Fact]:
    node = settings.GOSSIP
    copies = {1: "this node", "all": "all nodes"}.get(node.copies, f"{node.copies} nodes")
    return [
        Fact("Copies of a write", copies, "GOSSIP_COPIES"),
        Fact("Founds a cluster", _founding(), "GOSSIP_FOUND_AFTER"),
        Fact("Admission", texts.ADMISSION[node.admission], "GOSSIP_ADMISSION"),
        Fact(
            "HTTP access", "this machine only" if node.local_http else "open", "GOSSIP_HTTP_ACCESS"
        ),
        Fact("Reading", "needs a token" if node.reads_need_token else "open", "GOSSIP_READ_ACCESS"),
        Fact("Writing", _writing(), "GOSSIP_API_TOKENS"),
    ]


def _founding() -> str:
    node = settings.GOSSIP
    if not node.bootstrap_peers:
        return "at once, if new"
    if node.found_after is None:
        return "only with all bootstrap peers"
    return f"after {duration(node.found_after // 1000).removesuffix(' 0 s')}, if new"


def _writing() -> str:
    node = settings.GOSSIP
    if node.api_tokens or node.tokens_file:
        return "needs a token"
    local = not node.has_tokens and (node.local_http or node.bound_to_loopback)
    return "this machine only" if local else "off: no token is set"


def counters(now: Overview, watching: int) -> list[dict[str, Any]]:
    seconds = max(1.0, (now.me.last_seen - now.started) / 1000)
    gauges = {
        "links": now.links,
        "selfDoubt": now.self_doubt,
        "answerTimeout": round(now.answer_timeout * 1000),
        "watchers": watching,
    }

    def row(counter: texts.Counter) -> dict[str, Any]:
        value = gauges[counter.name] if counter.gauge else getattr(now.stats, _snake(counter.name))
        rate = 0 if counter.gauge else value / seconds
        shown = f"{rate:,.1f}/s" if rate >= 0.05 else ""
        return {"counter": counter, "value": f"{value:,}", "rate": shown}

    return [
        {"title": group.title, "rows": [row(counter) for counter in group.counters]}
        for group in texts.COUNTERS
    ]


def refused(now: Overview) -> list[dict[str, Any]]:
    """Return the refused input by reason, the most frequent first."""
    counted = now.stats.refused
    return [
        {"reason": reason, "words": texts.REFUSED.get(reason, reason), "count": f"{count:,}"}
        for reason, count in sorted(counted.items(), key=lambda item: (-item[1], item[0]))
    ]


def _snake(name: str) -> str:
    return "".join(f"_{letter.lower()}" if letter.isupper() else letter for letter in name)
