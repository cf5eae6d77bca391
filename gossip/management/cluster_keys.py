"""Implements `manage.py gossip keys`, which lists the cluster keys that each member accepts.

During a key rotation, the list shows whether all members have the new key. Removing the old key
locks out any member that doesn't, so the list includes members that are offline.
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any, Final, NamedTuple

from django.conf import settings

from gossip import services
from gossip.core.errors import GossipError
from gossip.texts.escaping import in_line

ABSENT: Final = "absent"
"""The status of a member that shut down cleanly, and was later removed from the member list."""
_HTTP_TIMEOUT: Final = 10.0
"""The timeout for HTTP requests to the node, in seconds."""
_WILDCARD_HOSTS: Final = {"0.0.0.0", "::", ""}  # noqa: S104  # only compared, never bound


class KeyHolder(NamedTuple):
    """A member, with the names of the cluster keys that it accepts."""

    keys: Sequence[str]
    status: str
    node_id: str
    name: str


def holders() -> Iterator[str]:
    """Yield one line per member, with the names of its cluster keys, its status, ID and name.

    Raises `GossipError` if the local node can't be asked.
    """
    try:
        found = _from_services()
    except services.NoEngine as missing:
        # Fall back to HTTP. This command may be configured with a different data directory than the
        # running node, but with the right port.
        found = _over_http(missing)
    # Remove duplicates. Current and absent members are fetched separately, so a member that becomes
    # absent in between is listed twice.
    for holder in sorted({holder.node_id: holder for holder in found}.values(), key=_order):
        # For a lost member, an empty list may mean that we don't know its cluster keys. That
        # happens after a restart if the member's saved membership entry is missing or unreadable.
        keys = ",".join(holder.keys) or ("unknown" if holder.status == "lost" else "none")
        yield "\t".join(map(in_line, (keys, holder.status, holder.node_id, holder.name or "-")))


def _order(holder: KeyHolder) -> tuple[tuple[str, ...], str]:
    return tuple(holder.keys), holder.name


def _from_services() -> list[KeyHolder]:
    everybody = [
        (services.overview().me, "active"),
        *((view.record, view.status) for view in services.members("all")),
        *((view.record, ABSENT) for view in services.members(ABSENT)),
    ]
    return [KeyHolder(it.cluster_keys, status, it.node_id, it.name) for it, status in everybody]


def _over_http(missing: GossipError) -> list[KeyHolder]:
    try:
        listed, absent = _get_peers("all"), _get_peers(ABSENT)
    except OSError, HTTPException, ValueError:
        raise missing from None
    peers = [*listed, *(peer | {"status": ABSENT} for peer in absent)]
    return [
        KeyHolder(peer.get("clusterKeys", []), peer["status"], peer["nodeId"], peer.get("name", ""))
        for peer in peers
    ]


def _get_peers(status: str) -> list[dict[str, Any]]:
    node = settings.GOSSIP
    host = "127.0.0.1" if node.host in _WILDCARD_HOSTS else node.host
    tokens = node.read_tokens or node.api_tokens
    headers = {"Authorization": f"Bearer {min(tokens)}"} if tokens else {}
    with closing(HTTPConnection(host, node.port, timeout=_HTTP_TIMEOUT)) as connection:
        connection.request("GET", f"/gossip/peers?status={status}", headers=headers)
        body = json.loads(connection.getresponse().read())
    if not body.get("success"):
        raise GossipError(
            f"The node on port {node.port} refused to list its members ({body.get('message')})."
            " Run this command with the same settings and API tokens as the node."
        )
    return list(body["peers"])
