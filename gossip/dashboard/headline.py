"""The one sentence at the top of the page: what is wrong, or that nothing is."""

from collections.abc import Mapping
from typing import NamedTuple

from gossip.core.stats import MemberView
from gossip.dashboard.rows import display_name
from gossip.dashboard.words import LOST, SUSPECTED, Explanation, explain_reason, explain_status
from gossip.services import Health

FIRST = (
    "offline",
    "worker",
    "journal",
    "refused",
    "provisional",
    "catching-up",
    "behind",
    "damaged",
)
"""Reasons that matter more than a silent member: something is wrong with the node itself."""
NAMED = 2
"""Silent members that the sentence names; if there are more, it only counts them."""


class Headline(NamedTuple):
    text: str
    since: int | None
    """When it began, in milliseconds; completes the sentence."""
    word: Explanation
    """What it means, and what to do."""
    tone: str
    """`good`, `warn` or `alone`."""


def headline(health: Health, members: list[MemberView], began: Mapping[str, int]) -> Headline:
    """Return the worst that is wrong, or that all is well.

    `began`: when each kind of trouble last began, in milliseconds.
    """
    reasons = {reason.partition(":")[0] for reason in health.overview.reasons}
    for word in FIRST:
        if word in reasons:
            return _named(word, began)
    silent = [view for view in members if view.silent_since is not None]
    if silent:
        return _silent(silent)
    if others := sorted(reasons - {"lost"}):
        return _named(others[0], began)
    status = explain_status(health.status)
    if health.status == "isolated":
        return Headline("No other node is connected", None, status, "alone")
    active = health.peers.active
    text = "The other node answers" if active == 1 else f"All {active:,} other nodes answer"
    return Headline(text, None, status, "good")


def _named(reason: str, began: Mapping[str, int]) -> Headline:
    word = explain_reason(reason)
    return Headline(word.title, began.get(reason), word, "warn")


def _silent(silent: list[MemberView]) -> Headline:
    silent = sorted(silent, key=lambda view: view.silent_since or 0)
    word = LOST if any(view.status == "lost" for view in silent) else SUSPECTED
    since, names = silent[0].silent_since, [display_name(view.record) for view in silent]
    if len(names) == 1:
        return Headline(f"{names[0]} has not answered", since, word, "warn")
    who = " and ".join(names) if len(names) <= NAMED else f"{len(names):,} members"
    return Headline(f"{who} have not answered, the first", since, word, "warn")
