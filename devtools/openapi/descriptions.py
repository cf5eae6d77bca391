"""Describes operations, and the response fields whose serializers have little or no `help_text`.

The HTTP reference has examples, and refers to the OpenAPI document for the details.
"""

from typing import Any, Final

OPERATION_DESCRIPTIONS: Final = {
    "POST /gossip/data": (
        "For clients of legacy nodes, this endpoint also accepts a form body such as"
        " `key=a&value=1`, and stores the value as a string. Because any web page can submit a"
        " form, such a request fails with 415 unless it has a bearer token."
    ),
    "POST /gossip/batch": (
        "This node stores either all of the changes or none of them, and `results` has one"
        " item for each change, in the same order. If one change caused an error, the response"
        " has a `key` field that identifies it.\n\n"
        "A node processes batches of more than 16 KiB one at a time. Such a batch fails with"
        " 503 if it has to wait for more than three seconds."
    ),
    "GET /gossip/export": (
        "Returns the data in the format that `gossipnode import` reads. Deleted keys are"
        " included, and `origin` is the ID of the node that wrote the key. If the last line is"
        " missing, the download was cut short.\n\n"
        "The request fails with 503 if the export would be incomplete, because the node is"
        " `provisional` or `behind` or has corrupt keys. It fails with 403 if the token covers"
        " only part of the prefix. In both cases, `partial=true` returns what is available."
    ),
    "GET /gossip/events": (
        "The request fails with 503 if the node has too many watchers, or is still downloading"
        " the data. With `current=true`, it also fails while the node's `Gossip-Stale` value is"
        " `provisional`, `behind` or `worker`, because keys may be missing.\n\n"
        "`EventSource` gives up permanently after a 503. If the request has `Accept:"
        " text/event-stream`, the node therefore sends an `end` event with the reason `refused`"
        " instead of the 503. `EventSource` then retries after three seconds.\n\n"
        "`peer_left` is also sent if a legacy node with the same ID replaces a member."
    ),
    "GET /gossip/messages": (
        "Messages aren't stored, so you receive only those that arrive after `hello`, and you"
        " can't resume a stream. The errors work as they do for `/gossip/events`."
    ),
    "POST /gossip/messages": (
        "With a list of `messages`, the node accepts all of them or none, and sends them in"
        " order. These messages can't have `wait`. Just after the node starts, this request can"
        " wait for up to two seconds while the node connects to its peers."
    ),
    "PUT /gossip/tags/{name}": (
        "The request body is the tag's value as a JSON string. The node saves the tag before"
        " it responds, so the tag survives a restart. While the database is failing, changes to"
        " tags fail with 503, but a renewal still keeps the tag from expiring on the running"
        " node."
    ),
    "DELETE /gossip/tags/{name}": ("The request succeeds even if the tag doesn't exist."),
    "GET /gossip/peers": (
        "`status=absent` is only a filter: the response shows these members as `inactive`."
        " Just after the node starts, this request can wait for up to two seconds while the"
        " node connects to its peers."
    ),
    "GET /gossip/peers/": (
        "Returns targets for Prometheus's `http_sd_configs`. By default the list includes"
        " suspected and lost members, but not members that have shut down or legacy nodes. It"
        " has one target for each node. To scrape each process of a node that has several, use"
        " Prometheus's `static_configs` instead."
    ),
    "DELETE /gossip/peers/{id}": (
        "No keys are deleted. The request fails with 409 if the member is connected and"
        " responding, or is the node that received the request. A member that is `suspected` or"
        " `lost` can be forgotten even if its connection is still open. This endpoint doesn't"
        " support condition headers such as `If-Match`, and rejects them with 400."
    ),
    "GET /gossip/history": (
        "Returns what has happened on this node in the last few days. The history records"
        " starts and stops, problems, and changes to members and health. It doesn't record"
        " writes to keys. A crash can lose the last five seconds of it."
    ),
    "GET /healthz": (
        "A standalone node also serves this response at `/health` for clients of legacy nodes."
    ),
    "GET /readyz": ("This endpoint also accepts `HEAD` and `OPTIONS` requests."),
}
"""What an operation's summary, parameters and responses don't say."""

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
        "nodeId": ("The member's unique ID"),
        "apiEndpoint": ("The base URL of the member's HTTP API"),
        "gossipEndpoint": ("The WebSocket URL that other nodes connect to"),
        "lastSeen": ("When this node last heard from the member"),
        "encryption": (
            "How the connection to the member is encrypted: `keys` (with a cluster key), `tls`"
            " or `none`. Absent if there is no direct connection"
        ),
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
        "targets": "Each target is `/metrics` under the member's `apiEndpoint`",
        "labels": (
            "`__scheme__` and `__metrics_path__` complete the target's URL. `instance` has the"
            " host, port and path of the member's `apiEndpoint`. `__meta_gossip_node_id`,"
            " `__meta_gossip_name`, `__meta_gossip_region`, `__meta_gossip_software` and"
            " `__meta_gossip_status` describe the member. Each tag adds the labels"
            " `__meta_gossip_tag_<name>` and `__meta_gossip_tagpresent_<name>`. Dots and"
            " hyphens in the tag's name become underscores"
        ),
    },
    "Health": {
        "status": (
            "Always `degraded` if the node runs as several processes and its worker doesn't respond"
        ),
        "timestamp": ("The node's current time"),
        "gossip": ("A selection of the statistics at `/gossip/stats`"),
        "reasons": ("The current problems. Open `/help` on the node to see what each one means"),
    },
    "PeerCounts": {"total": "The number of other members, without lost members"},
    "Record": {
        "number": ("To get the next page, pass the number of the last record as `before`"),
        "subject": ("In a record about a member, the member's ID"),
        "name": ("In a record about a member, the member's name"),
    },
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
        "totalPeers": ("The number of other members, without lost members"),
        "gossipRounds": ("How many times the node has compared its data with its peers"),
        "lastGossipTime": ("When the last gossip round ran, or `null` before the first one"),
        "keys": ("The number of keys, not counting deleted ones"),
        "links": ("Open connections to other nodes"),
        "stateBytes": (
            "The estimated size of the data in memory. It includes deleted keys, which have a"
            " separate allowance, so use the metric `gossip_quota_used_ratio` to see how full"
            " the quota is"
        ),
        "writes": ("Writes and deletes that this node accepted from its own clients"),
        "writesRefused": ("Writes and deletes that this node rejected from its own clients"),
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
