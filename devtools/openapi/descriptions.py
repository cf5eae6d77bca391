"""Describes response fields whose serializers have no `help_text`, or only a short label.

The HTTP reference explains the most useful fields, and refers to the OpenAPI document for the rest.
"""

from typing import Any, Final

DESCRIPTIONS: Final = {
    "State": {
        "nodeId": "The ID of the node that responded",
        "version": (
            "A counter that increases whenever this node applies an update. It can go down after a"
            " restart, and can differ between nodes that have identical data"
        ),
        "lastUpdated": "When this node last applied an update",
        "dataCount": (
            "The number of keys that the node had when the response began, including deleted keys."
            " The query parameters don't affect it"
        ),
    },
    "Entry": {
        "value": "The value. Absent if the key was deleted or has expired",
        "version": "The key's version. When two writes conflict, the higher version wins",
        "timestamp": (
            "When the key was written, as Unix time in milliseconds on the writing node's clock"
        ),
        "expiresAt": "When the key expires. Present only if the key has a `ttl`",
    },
    "Peer": {
        "publicKey": "The member's public key",
        "status": "The member's status",
        "region": "The member's GOSSIP_REGION setting",
        "capabilities": "The protocol extensions that the member supports",
        "version": "The protocol version. For the gossipnode release, see `software`",
        "heartbeatCount": (
            "A counter that increases while the member shows signs of life. Nodes send each other a"
            " short message every GOSSIP_HEARTBEAT_INTERVAL to show that they are running."
            " `heartbeatCount` counts the messages of this kind that arrived from the member. If"
            " the member sends them less often than this node does, its replies to this node's"
            " pings count too. In the first item of the list, which describes the node that you"
            " asked, the field counts how often that node has sent the message"
        ),
    },
    "TargetGroup": {
        "targets": (
            "Each target is `/metrics` under the member's `apiEndpoint`, which comes from its"
            " PUBLIC_URL setting"
        ),
        "labels": "The `instance` label has the host, port and path of the member's PUBLIC_URL",
    },
    "Health": {"timestamp": "The node's current time"},
    "Connectivity": {
        "hasActivePeers": (
            "Whether at least one other member is active. The field is `false` while the node's"
            " worker doesn't respond"
        ),
        "isGossiping": (
            "Whether the node has run a gossip round since it started. In a gossip round, the node"
            " compares its data with some of its peers and repairs any differences. The field stays"
            " `true` if the node later loses its peers, but is `false` while the node's worker"
            " doesn't respond"
        ),
    },
    "Stats": {
        "entriesApplied": "Updates received from other nodes that were new",
        "entriesStale": "Updates received from other nodes that were already known or outdated",
        "duplicates": "Duplicate protocol messages received",
        "pulls": (
            "Syncs that this node started because its data or its members differed from a peer's"
        ),
        "pagesServed": "Pages of data that this node sent to peers",
        "tombstonesDropped": "Old records of deleted keys that were discarded",
        "probesFailed": "Health checks that a member didn't answer",
        "refutations": "Times that this node corrected a report that it was down",
        "selfDoubt": (
            "A score from 0 (normal) to 8 that rises when this node itself seems to be slow. A"
            " higher score makes it wait longer before it suspects other members"
        ),
        "answerTimeout": (
            "How long a member currently has to answer a health check, in milliseconds"
        ),
        "watchers": "Clients that are watching for changes",
        "watchersRefused": "Clients that tried to watch for changes and were rejected",
        "watchersDropped": "Watching clients that were disconnected for reading too slowly",
        "postsForwarded": "Application messages forwarded to other nodes",
        "gaps": "The number of times that some application messages may have been lost",
    },
}
"""The descriptions by schema component and field."""


def describe_fields(result: dict[str, Any], **_kwargs: Any) -> dict[str, Any]:
    """A postprocessing hook that adds `DESCRIPTIONS` to the document."""
    for component, fields in DESCRIPTIONS.items():
        for name, description in fields.items():
            result["components"]["schemas"][component]["properties"][name]["description"] = (
                description
            )
    return result
