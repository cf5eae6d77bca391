"""Formats this node's data status, quota, settings and counters for the status page."""

from typing import Any, NamedTuple, get_args

from django.conf import settings

from gossip.api.statistics import ON_PAGE, Counter, Duration, Group, camel_case
from gossip.core.health import Problem
from gossip.core.stats import MemberView, Overview
from gossip.dashboard import texts
from gossip.dashboard.rows import duration, size
from gossip.utils.socket_owner import can_identify_users


class Fact(NamedTuple):
    """A setting and its value, formatted for display."""

    label: str
    text: str
    setting: str
    """The name of the environment variable that controls this setting."""


class CounterRow(NamedTuple):
    name: str
    """The name of this counter in the response of `GET /gossip/stats`."""
    label: str
    value: str
    rate: str = ""


def quota(now: Overview) -> dict[str, Any]:
    # Compute the sizes from `quota_used`, so that they agree with the percentage. `state_bytes`
    # includes tombstones, which have a separate allowance.
    used = round(now.max_state_bytes * now.quota_used)
    return {
        "size": size(used),
        "limit": size(now.max_state_bytes),
        "room": size(max(0, now.max_state_bytes - used)),
        "percent": int(100 * now.quota_used),
    }


def encryption(members: list[MemberView]) -> dict[str, int]:
    """Count the connections to members, and how many of them are encrypted."""
    kinds = [view.encryption for view in members if view.encryption]
    return {"links": len(kinds), "encrypted": len(kinds) - kinds.count("none")}


def completeness(now: Overview) -> str:
    """Return a short description of whether this node has all of the cluster's data."""
    if Problem.WORKER in now.problems:
        return "may be out of date"
    for problem in (Problem.REFUSED, Problem.PROVISIONAL, Problem.CATCHING_UP, Problem.BEHIND):
        if problem in now.problems:
            return problem.replace("-", " ")
    if now.damaged:
        return f"{now.damaged:,} damaged"
    return "caught up" if now.complete else "incomplete"


def configuration() -> list[Fact]:
    node = settings.GOSSIP
    copies = "this node has" if node.copies == 1 else f"{node.copies} nodes have"
    return [
        Fact("Gossip interval", f"{node.interval:,} ms", "GOSSIP_INTERVAL"),
        Fact("Fanout", f"{node.fanout} per round", "GOSSIP_FANOUT"),
        Fact("A write succeeds", f"once {copies} saved it", "GOSSIP_COPIES"),
        Fact("First start", _first_start(), "GOSSIP_FOUND_AFTER"),
        Fact("Who can join", _joiners(), "GOSSIP_ADMISSION"),
        Fact("Who can read", _clients(anyone=node.read_access == "open"), "GOSSIP_READ_ACCESS"),
        Fact("Who can write", _clients(anyone=False), "GOSSIP_API_TOKENS"),
    ]


def _first_start() -> str:
    node = settings.GOSSIP
    if not node.bootstrap_peers:
        return "bootstraps a new cluster"
    if node.found_after is None or "found_after" not in node.given:
        return "waits for its bootstrap peers"
    timeout = duration(node.found_after // 1000).removesuffix(" 0 s")
    return f"joins, or bootstraps after {timeout}"


def _joiners() -> str:
    node = settings.GOSSIP
    if not node.local_peers_only:
        return texts.ADMISSION[node.admission]
    return _local("nodes") if node.trusts_this_machine else "nobody, without a cluster key"


def _clients(*, anyone: bool) -> str:
    node = settings.GOSSIP
    if node.has_tokens and not anyone:
        return f"anyone {'on this machine ' if node.local_http else ''}with a token"
    if anyone and not node.local_http:
        return "anyone who can connect"
    local = anyone or node.trusts_this_machine
    return _local("anyone") if local else "nobody, until you set GOSSIP_API_TOKENS"


def _local(everyone: str) -> str:
    if settings.GOSSIP.local_http or not can_identify_users():
        return f"{everyone} on this machine"
    return "its own user and root, on this machine"


def counters(now: Overview, values: dict[str, Any]) -> dict[str, list[CounterRow]]:
    """Return the rows of the Counters view by group, with gauges before cumulative counters.

    `values` is the result of `gossip.api.statistics.read`.
    """
    groups: dict[Any, list[CounterRow]] = {group: [] for group in get_args(Group)}
    seconds = max(1.0, (now.me.last_seen - now.started) / 1000)
    for name, statistic in sorted(ON_PAGE.items(), key=lambda item: isinstance(item[1], Counter)):
        label, value, rate = statistic.text.partition(". ")[0], values[name], ""
        if isinstance(statistic, Duration):
            label, value = f"{label}, ms", round(value * 1000)
        elif isinstance(statistic, Counter) and value / seconds >= 0.05:
            rate = f"{value / seconds:,.1f}/s"
        groups[statistic.group].append(CounterRow(camel_case(name), label, f"{value:,}", rate))
    return groups


def refused(now: Overview) -> list[dict[str, Any]]:
    """Return how often the node has rejected input for each reason, most frequent first."""
    counted = now.stats.refused
    return [
        {"reason": reason, "words": texts.REFUSED.get(reason, reason), "count": f"{count:,}"}
        for reason, count in sorted(counted.items(), key=lambda item: (-item[1], item[0]))
    ]
