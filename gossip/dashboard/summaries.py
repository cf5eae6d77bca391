"""Sentences for the status page: the headline about health, and the lines of the history."""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

from django.template.defaultfilters import pluralize
from django.utils.html import escape, format_html

from gossip.core.health import Problem
from gossip.core.roster.member_list import forget_command
from gossip.core.stats import MemberView
from gossip.dashboard.rows import (
    STATUS_TEXTS,
    UNKNOWN,
    display_name,
    duration,
    iso,
    moment,
    short_id,
)
from gossip.dashboard.texts import LOST, explain_reason
from gossip.services import Health, Record
from gossip.texts.escaping import in_line
from gossip.texts.health_advice import SUSPECTED, Explanation, explain_status
from gossip.texts.markup import code_spans

PRIORITY_REASONS = (
    Problem.OFFLINE,
    Problem.WORKER,
    Problem.JOURNAL,
    Problem.REFUSED,
    Problem.PROVISIONAL,
    Problem.CATCHING_UP,
    Problem.BEHIND,
    Problem.DAMAGED,
)
"""Problems with this node itself, in order of priority.

The headline reports one of these problems even if some members are unresponsive too.
"""
MAX_NAMED = 2
"""The maximum number of unresponsive members that the headline names. More are shown as a count."""

MEMBER_EVENTS: Final = {
    "peer_joined": "joined",
    "peer_suspected": "is suspected",
    "peer_refuted": "is active again",
    "peer_left": "left",
    "peer_removed": "is lost",
    "peer_updated": "changed its tags",
    "not_admitted": "and this node could not authenticate each other",
    "link_faulted": "sent invalid input and was disconnected",
    "fetch_failed": "did not return its data",
    "id_taken": "has the same ID as this node",
}
"""The wording of each kind of member event in the history, such as "joined" in "web-1 joined"."""
PROBLEM_KINDS: Final = {
    "peer_suspected", "peer_removed", "trouble", "writes_refused", "paused",
    "fetch_failed", "id_taken", "link_faulted", "not_admitted",
}  # fmt: skip
_NODE_EVENTS: Final[dict[str, Callable[[Record], tuple[str, str]]]] = {
    "started": lambda it: (f"This node started with gossipnode {it.subject}", it.detail),
    "stopped": lambda _: ("This node stopped", ""),
    "paused": lambda it: (f"This process was paused for {duration(int(it.detail))}", ""),
    "met": lambda it: (f"This node found {_counted(it, 'other member')}", ""),
    "trouble": lambda it: (explain_reason(it.subject).title, it.detail),
    "trouble_over": lambda it: (f"Resolved: {explain_reason(it.subject).title}", ""),
    "writes_refused": lambda it: (f"This node rejected {_counted(it, 'write')}", it.subject),
}


class Headline(NamedTuple):
    """The one-sentence summary of the node's health at the top of the status page."""

    text: str
    since: int | None
    """When the problem began, as Unix time in milliseconds. It is shown after `text`."""
    word: Explanation
    """The explanation of the status or problem, with advice on what to do."""
    tone: str
    """The headline's style: `warn` for a problem, or else `good` or (if isolated) `alone`."""


class HistoryLine(NamedTuple):
    number: int
    at: str
    """The time of the event, in ISO 8601 format."""
    clock: str
    text: str
    detail: str
    """The details of the event, as HTML."""
    trouble: bool


def headline(health: Health, members: list[MemberView], began: Mapping[str, int]) -> Headline:
    """Return the headline that summarizes the node's health.

    Problems in `PRIORITY_REASONS` come first, then unresponsive members, and then other problems.
    If nothing is wrong, the headline says how many other members are active.

    `began` maps each kind of problem to its latest start, as Unix time in milliseconds.
    """
    reasons = health.overview.problems.keys()
    for word in PRIORITY_REASONS:
        if word in reasons:
            return _reason_headline(word, began)
    silent = [view for view in members if view.silent_since is not None]
    if silent:
        return _silence_headline(silent)
    if others := sorted(reasons - {Problem.LOST}):
        return _reason_headline(others[0], began)
    status = explain_status(health.status)
    if health.status == "isolated":
        return Headline("No other node is connected", None, status, "alone")
    active = health.peers.active
    few = {1: "The other member is active", 2: "Both other members are active"}
    text = few.get(active, f"All {active:,} other members are active")
    return Headline(text, None, status, "good")


def _reason_headline(reason: str, began: Mapping[str, int]) -> Headline:
    word = explain_reason(reason)
    return Headline(word.title, began.get(reason), word, "warn")


def _silence_headline(silent: list[MemberView]) -> Headline:
    silent = sorted(silent, key=lambda view: view.silent_since or 0)
    lost = [view.record for view in silent if view.status == "lost"]
    word = LOST if lost else SUSPECTED
    if len(lost) == 1:
        # Name only a single member, because several lost members may share a name.
        text = "Start the member again or, if it is gone for good, run <code>{}</code>."
        word = LOST._replace(advice=format_html(text, in_line(forget_command(lost[0].called))))
    since, names = silent[0].silent_since, [display_name(view.record) for view in silent]
    status = " or ".join(dict.fromkeys(sorted((view.status for view in silent), reverse=True)))
    if len(names) == 1:
        return Headline(f"{names[0]} is {status}, silent", since, word, "warn")
    who = " and ".join(names) if len(names) <= MAX_NAMED else f"{len(names):,} members"
    return Headline(f"{who} are {status}, the first silent", since, word, "warn")


def by_status(statuses: Iterable[str] | Mapping[str, int]) -> str:
    """Return member counts by status, as in `2 active, 1 suspected`, or an empty string."""
    counts = Counter(statuses)
    texts = STATUS_TEXTS | {UNKNOWN: UNKNOWN}
    found = ((counts[status], text) for status, text in texts.items())
    return ", ".join(f"{count:,} {text}" for count, text in found if count)


def line(record: Record) -> HistoryLine:
    text, detail = map(in_line, _describe(record))
    # The detail of `peer_updated` is the user's own tags, whose backticks must stay.
    detail = escape(detail) if record.kind == "peer_updated" else code_spans(detail)
    trouble = record.kind in PROBLEM_KINDS or bool(record.kind == "started" and record.detail)
    return HistoryLine(record.number, iso(record.at), moment(record.at), text, detail, trouble)


def _describe(record: Record) -> tuple[str, str]:
    """Return the description of a history event, and its details."""
    if record.kind in _NODE_EVENTS:
        return _NODE_EVENTS[record.kind](record)
    is_url = "://" in record.subject
    who = record.name or (record.subject if is_url else short_id(record.subject))
    return f"{who} {MEMBER_EVENTS.get(record.kind, record.kind)}", record.detail


def _counted(record: Record, what: str) -> str:
    return f"{int(record.detail):,} {what}{pluralize(int(record.detail))}"
