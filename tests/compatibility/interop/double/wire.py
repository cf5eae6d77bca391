"""Builds the messages of a legacy node, with the fields in the order that real nodes use.

A real legacy (TypeScript) node accepts WebSocket connections at `/ws`, and responds with 400 at any
other path. It uses no subprotocol, requires no authentication, and doesn't check the `Origin`
header. It never sends WebSocket pings, and never closes an idle connection. It accepts frames of up
to 100 MiB.

In the envelope of a message, `messageId` is a UUID, and `version` is the number of updates that the
sender has applied. The node sends these seven messages:

1. `join`, with `ttl` 0, is the first message on each connection that the node opens. The node never
   sends it in response to another `join`. Its `data` has `nodeId`, `publicKey`, `apiEndpoint`,
   `gossipEndpoint`, `region` ("local"), `capabilities`, `version` ("1.0.0") and `status`.
2. `sync`, with `ttl` 0, is the response to a `join` from an unknown ID. A known ID receives no
   response. Its `data` is an array of `{key, value, version, timestamp}` with all the node's keys.
3. `join`, with `ttl` 0 and the data `{type: "peer_discovery", peers: […]}`, immediately follows
   that `sync`.
4. `join`, with `ttl` 1 and the data `{type: "peer_announcement", peer: {…}}`, is sent on all other
   connections when an unknown ID joins.
5. `gossip`, with `ttl` 5 and the data `{key, value, version}`, is sent at each gossip interval. The
   node sends one random key on each of up to `fanout` connections. A local write sends no message.
6. `heartbeat`, with `ttl` 1 and the data `{timestamp, status, version}`, is sent at each heartbeat
   interval.
7. `leave`, with `ttl` 5 and the data `{reason}`, is sent at shutdown. Releases before 1.12 never
   send it in practice, because SIGTERM ends their process first.
"""

import time
from typing import Any
from uuid import uuid4

from tests.compatibility.interop.double.javascript import UNDEFINED

type Message = dict[str, Any]
"""One unchecked message: any field may be missing or have any type."""

REGION = "local"
CAPABILITIES = ["bls-signing", "message-aggregation"]
VERSION = "1.0.0"


def now_ms() -> int:
    """`Date.now()`."""
    return time.time_ns() // 1_000_000


def present(**fields: Any) -> dict[str, Any]:
    """Return the fields as a dict, omitting `UNDEFINED` values as `JSON.stringify` does."""
    return {name: value for name, value in fields.items() if value is not UNDEFINED}


def envelope(kind: str, sender: str, data: Any, ttl: int, applied: int) -> Message:
    """A new message; `applied` is the number of updates that the sender has applied."""
    return {
        "type": kind,
        "from": sender,
        "data": data,
        "timestamp": now_ms(),
        "ttl": ttl,
        "messageId": str(uuid4()),
        "version": applied,
    }


def passed_on(message: Message, ttl: float) -> Message:
    """Return a copy of the message for forwarding, with a new `ttl`. Unknown fields are kept."""
    return {**message, "ttl": ttl}


def signature(node_id: str, timestamp: int) -> dict[str, Any]:
    """Return a fake signature for a heartbeat's `data.auth`. This isn't the real format."""
    return {"signed": timestamp, "by": node_id}
