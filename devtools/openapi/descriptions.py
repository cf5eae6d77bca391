"""Describes operations, and the response fields that have no `help_text` in their serializers.

The examples continue those of `docs/reference/http.md`. A test runs them after that page's
examples, in the order in which they appear here.
"""

from typing import Any, Final

OPERATION_DESCRIPTIONS: Final = {
    "POST /gossip/data": """\
For clients of legacy nodes, this endpoint also accepts a form body such as `key=a&value=1`, and \
stores the value as a string. Because any web page can submit a form, such a request fails with \
415 unless it has a bearer token.

Writes of more than 16 KiB take turns, so that the node keeps responding to its peers and to \
other clients. Small writes, deletes and batches can overtake a write in this queue. If 24 MiB \
are already queued, a large write fails immediately with 503 and the reason `overloaded`. Nothing \
was written, so you can safely retry.

A large value also waits for earlier batches that contain its key. To limit the wait to about one \
batch, send batches one after another.""",
    "GET /gossip/state": """\
Returns the same keys as `GET /gossip/data`, with their versions, and also includes deleted keys. \
Use it to look up a version for `ifVersion`, or to compare two nodes.

In this example, `flags/beta` was written and then deleted, so it has a version but no value:

```console
$ curl localhost:3001/gossip/state
{
  "success": true,
  "state": {
    "nodeId": "0xbc5f5565…",
    "version": 4,
    "lastUpdated": "2026-12-31T17:25:58.645Z",
    "dataCount": 3,
    "data": {
      "banner": {
        "value": {"text": "Back soon"},
        "version": 1798737958276,
        "timestamp": 1798737958276
      },
      "flags/beta": {
        "version": 1798737958630,
        "timestamp": 1798737958630
      },
      "flags/sale": {
        "value": true,
        "version": 1798737958386,
        "timestamp": 1798737958386,
        "expiresAt": 1798741558386
      }
    }
  }
}
```
""",
    "POST /gossip/batch": """\
Writes and deletes keys in bulk, in one transaction. This node stores either all of the changes \
or none of them, and `results` has one item for each change, in the same order. If one change \
caused an error, the response has a `key` field that identifies it. Other nodes may receive the \
changes one at a time.

```console
$ curl localhost:3001/gossip/batch -H 'Content-Type: application/json' \\
    -d '{"writes": [{"key": "a", "value": 1, "ttl": 60}, {"key": "b", "delete": true}]}'
{
  "success": true,
  "results": [
    {"key": "a", "version": 1798737959220, "expiresAt": 1798738019220},
    {"key": "b", "version": 0}
  ]
}
```

Each change can have an `ifVersion`. Deleting a missing key, such as `b` above, isn't an error. \
Its `version` is 0, and the node still records the delete.

A node processes batches of more than 16 KiB one at a time. Such a batch fails with 503 if it has \
to wait for more than three seconds.""",
    "GET /gossip/export": (
        "Returns the data in the format that `gossipnode import` reads. Deleted keys are"
        " included, and `origin` is the ID of the node that wrote the key. If the last line is"
        " missing, the download was cut short.\n\n"
        "The request fails with 503 if the export would be incomplete, because the node is"
        " `provisional` or `behind` or has corrupt keys. It fails with 403 if the token covers"
        " only part of the prefix. In both cases, `partial=true` returns what is available."
    ),
    "GET /gossip/events": """\
With `current=true`, no change is missed between the listing of existing keys and the events that \
follow. To maintain a copy of the keys in your program:

1. When `hello` arrives with `"resumed": false`, create a new, empty map. Keep serving from your \
previous map, if you have one.
2. Apply each `data_set` and `data_deleted` event to the new map, in order. During the listing, a \
key can appear more than once, and can briefly go back to an older value.
3. When `synced` arrives, start serving from the new map, and continue to apply events to it.
4. If the connection breaks, reconnect with the same URL and `Last-Event-ID`. If `hello` has \
`"resumed": true`, keep your map, because there will be no listing and no `synced`. Otherwise, go \
back to step 1.

The listing starts again if the node no longer has the events that you missed, or if the \
connection broke before `synced`. The listing can be of any size, but your client must read it \
faster than the keys change.

For clients that resume a stream, a node keeps the latest 2 MiB of changes. It discards them one \
minute after the last client stops watching.

Existing members aren't part of the listing. Request `/gossip/peers` after you receive `hello`.

The request fails with 503 if the node has too many watchers, or is still downloading the data. \
With `current=true`, it also fails while the node's `Gossip-Stale` value is `provisional`, \
`behind` or `worker`, because keys may be missing.

`EventSource` gives up permanently after a 503. If the request has `Accept: text/event-stream`, \
the node therefore sends an `end` event with the reason `refused` instead of the 503. \
`EventSource` then retries after three seconds.

`peer_left` is also sent if a legacy node with the same ID replaces a member.""",
    "GET /gossip/messages": """\
Messages aren't stored, so you receive only those that arrive after `hello`, and you can't resume \
a stream. The errors work as they do for `/gossip/events`.

In this example, the listener receives a message and then a query:

```console
$ curl -N localhost:3002/gossip/messages
event: hello
data: {"nodeId":"0x0f00c39a…","startedAt":"2026-12-31T17:25:51.246Z","now":1798737960876}

event: message
data: {"from":"0xbc5f5565…","topic":"cache/clear","value":{"page":"/pricing"},\
"position":[1798737945489,1,0]}

event: message
data: {"from":"0xbc5f5565…","topic":"ping","value":null,"reply":"_reply/1756b22b4fa5b1dd",\
"deadline":1798738020979,"position":[1798737945489,2,0]}
```

A `gap` event means that some messages from one node may have been lost.""",
    "POST /gossip/messages": """\
Broadcasts a message to the clients that are listening on any node, including this one. The \
status 202 doesn't guarantee delivery. To send the message to only one node, set `to` to that \
node's ID.

```console
$ curl localhost:3001/gossip/messages -H 'Content-Type: application/json' \\
    -d '{"topic": "cache/clear", "value": {"page": "/pricing"}}'
{
  "success": true,
  "sent": 1
}
```

With a list of `messages`, the node accepts all of them or none, and sends them in order. These \
messages can't have `wait`. Just after the node starts, this request can wait for up to two \
seconds while the node connects to its peers.""",
    "POST /gossip/messages/": """\
A query is a message with a `wait` field, which is the number of seconds to collect replies for. \
The response is a stream of `reply` events, which have the same fields as `message` events. When \
the time is up, the stream closes with an `end` event whose reason is `over`.

```console
$ curl -N localhost:3001/gossip/messages -H 'Content-Type: application/json' \\
    -d '{"topic": "ping", "value": null, "wait": 60}'
:

event: reply
data: {"from":"0x0f00c39a…","topic":"_reply/1756b22b4fa5b1dd","value":"pong","to":"0xbc5f5565…"}

event: end
data: {"reason":"over","message":"the time is over"}
```

A listener replies by sending an ordinary message. To produce the reply above, find the `ping` \
message in your listener's output. Copy its `from` field into `to`, and its `reply` field into \
`topic`:

```console
$ curl localhost:3002/gossip/messages -H 'Content-Type: application/json' \\
    -d '{"to": "0xbc5f5565…", "topic": "_reply/1756b22b4fa5b1dd", "value": "pong"}'
{
  "success": true,
  "sent": 1
}
```

There is no `gap` event for lost replies.""",
    "PUT /gossip/tags/{name}": (
        "The request body is the tag's value as a JSON string. The node saves the tag before"
        " it responds, so the tag survives a restart. While the database is failing, changes to"
        " tags fail with 503, but a renewal still keeps the tag from expiring on the running"
        " node."
    ),
    "DELETE /gossip/tags/{name}": ("The request succeeds even if the tag doesn't exist."),
    "GET /gossip/peers": """\
Returns the active members of the cluster. The first item is the node that you asked.

```console
$ curl localhost:3001/gossip/peers
{
  "success": true,
  "peers": [
    {
      "nodeId": "0xbc5f5565…",
      "publicKey": "0x493063e0…",
      "apiEndpoint": "http://localhost:3001",
      "gossipEndpoint": "ws://localhost:3001/ws",
      "status": "active",
      "lastSeen": "2026-12-31T17:26:01.055Z",
      "region": "local",
      "capabilities": ["gx2"],
      "version": "1.0.0",
      "heartbeatCount": 2,
      "tags": {},
      "software": "0.16.0"
    },
    …
  ]
}
```

Add `?status=all` to list the members of every status, or `?tag=role=web` to search by tag. \
`status=absent` is only a filter: the response shows these members as `inactive`. Just after the \
node starts, this request can wait for up to two seconds while the node connects to its peers.""",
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
    "GET /gossip/health": """\
Reports whether the node is connected to its cluster, and lists any problems that it has \
detected.

If a client isn't allowed to read, this endpoint and `/readyz` return only the name of each \
reason, such as `bootstrap`, without its details.

The HTTP status is 200 even when the node is unhealthy, so check the `status` field. For a load \
balancer, use `/readyz` instead, which returns 503 when the node can't serve requests.

```console
$ curl localhost:3001/gossip/health
{
  "success": true,
  "health": {
    "status": "healthy",
    "timestamp": "2026-12-31T17:26:01.467Z",
    "peers": {"total": 1, "active": 1, "suspected": 0},
    "gossip": {"rounds": 2, …},
    "connectivity": {"hasActivePeers": true, "isGossiping": true},
    "reasons": []
  }
}
```
""",
    "GET /gossip/stats": """\
Returns this node's counters and gauges. Counters start from zero when the node restarts. For \
monitoring, the same numbers are available in Prometheus format at `/metrics`.

```console
$ curl localhost:3001/gossip/stats
{
  "success": true,
  "stats": {"totalPeers": 1, "activePeers": 1, "suspectedPeers": 0, …}
}
```
""",
    "GET /gossip/history": (
        "Returns what has happened on this node in the last few days. The history records"
        " starts and stops, problems, and changes to members and health. It doesn't record"
        " writes to keys. A crash can lose the last five seconds of it."
    ),
    "GET /healthz": """\
Returns 200 as long as the process is running. Use it for a liveness probe.

```console
$ curl localhost:3001/healthz
{"success": true, "alive": true, "status": "ok"}
```

A standalone node also serves this response at `/health` for clients of legacy nodes.""",
    "GET /readyz": """\
Returns 200 if the node can serve requests, and 503 if it can't, for example while a new node is \
downloading the data. Use it for a load balancer or a readiness probe.

```console
$ curl localhost:3001/readyz
{"success": true, "ready": true}
```

This endpoint also accepts `HEAD` and `OPTIONS` requests.""",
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
}
"""The descriptions by schema component and field."""


def describe_fields(result: dict[str, Any], **_kwargs: Any) -> dict[str, Any]:
    """A postprocessing hook that adds `DESCRIPTIONS` to the document, but replaces no text."""
    for component, fields in DESCRIPTIONS.items():
        for name, description in fields.items():
            field = result["components"]["schemas"][component]["properties"][name]
            if field.setdefault("description", description) != description:
                raise ValueError(
                    f"{component}.{name} is described both by its serializer and in DESCRIPTIONS."
                    " Remove it from DESCRIPTIONS in devtools/openapi/descriptions.py."
                )
    return result
