"""The status page's texts: health problems as HTML, and labels for stale or rejected input."""

from gossip.texts import health_advice
from gossip.texts.health_advice import Explanation
from gossip.texts.markup import code_spans


def _as_html(explanation: Explanation) -> Explanation:
    if "`" not in explanation.advice:
        return explanation
    return explanation._replace(advice=code_spans(explanation.advice))


REASONS = tuple(map(_as_html, health_advice.REASONS))
LOST = _as_html(health_advice.LOST)

STALE = {
    "worker": "The worker doesn't respond, so this page shows stored or cached information.",
    "provisional": "This node is new and hasn't reached a node that has the cluster's data.",
    "behind": "This node does not have all of the cluster's data yet.",
    "minority": "At least half of the cluster is unreachable, or this node has no peers left.",
    "partial": "Listings may omit keys, because some are damaged.",
}
"""The explanation of each value of the `Gossip-Stale` header."""

ADMISSION = {
    "off": "any node",
    "accept": "any node, with or without a cluster key",
    "require": "authenticated nodes only",
}

REFUSED = {
    "admission": "Connections from nodes that failed to authenticate",
    "answer-blocked": "Sync requests from a peer that has stopped reading",
    "answer-late": "Sync responses that arrived too late",
    "data": "Messages with invalid content",
    "decryption": "Encrypted frames that were modified, dropped or replayed in transit",
    "deleted-value": "Deletions that include a value",
    "depth": "Values nested too deeply",
    "entry": "Invalid updates",
    "envelope": "Invalid messages",
    "exchange": "Unexpected requests or responses",
    "expiry": "Updates with an invalid expiry time",
    "fetch": "Unusable HTTP responses from legacy nodes",
    "floor": "Expired tombstones, and values that were already deleted",
    "heartbeat": "Heartbeats that were too frequent, too large or unsafe to forward",
    "id-taken": "Connections from legacy nodes that use the ID of a live member",
    "json": "Frames that are not JSON",
    "keep-overloaded": "Requests to store a copy while too many were pending",
    "key": "Keys that are too long or empty",
    "links": "Connections over the limit",
    "loopback-endpoint": "Members with a loopback address",
    "members-full": "Members over the limit",
    "not-admitted": "Messages from unauthenticated nodes",
    "not-joined": "Messages from nodes that hadn't joined yet",
    "not-listed": "Members that are not in the members file",
    "owner": "Updates to a node's own keys without that node's signature",
    "peer-record": "Invalid entries in member lists",
    "plain-peers": "Unusable peer lists from legacy nodes",
    "plain-state": "Unusable data downloads from legacy nodes",
    "post": "Invalid application message frames",
    "post-blocked": "Application messages for a peer that has stopped reading",
    "post-origin": "Application messages from an unknown or unauthenticated sender",
    "post-stale": "Application messages that are too old, or whose timestamp is wrong",
    "post-unreachable": "Application messages for an unreachable member",
    "pull-endless": "Syncs that were stopped because they made no progress",
    "pull-timeout": "Sync requests that timed out",
    "quota": "Updates from peers that exceeded the storage quota",
    "record": "Invalid or unsigned member descriptors",
    "size": "Frames that are too large",
    "tag": "Invalid tags",
    "type": "Messages of an unknown type",
    "unsafe-endpoint": "Addresses that were withheld because they would crash a legacy node",
    "value-json": "Values that are not JSON",
    "value-size": "Values that are too large",
    "version": "Invalid versions",
}
"""The label of each reason for rejecting input. A reason without a label is shown by its name."""


def explain_reason(reason: str) -> Explanation:
    """Return the explanation of a health reason, with the commands in its advice marked as code."""
    return _as_html(health_advice.explain_reason(reason))


def as_html(reason: str) -> str:
    """Mark the commands in a health reason as code, unless it lists keys or members' names."""
    return reason if reason.startswith(("damaged:", "lost:")) else code_spans(reason)
