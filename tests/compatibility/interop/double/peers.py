"""The fake legacy node's table of known peers."""

from collections.abc import Hashable, Iterator
from dataclasses import dataclass, replace
from typing import Any, Literal

from tests.compatibility.interop.double.javascript import UNDEFINED, map_key, truthy
from tests.compatibility.interop.double.wire import CAPABILITIES, REGION, VERSION, present

Status = Literal["active", "suspected", "inactive"]


@dataclass
class Peer:
    """What the node knows about one peer. Fields that it hasn't received are `UNDEFINED`."""

    node_id: Any
    public_key: Any = UNDEFINED
    api_endpoint: Any = UNDEFINED
    gossip_endpoint: Any = UNDEFINED
    region: Any = UNDEFINED
    capabilities: Any = UNDEFINED
    version: Any = UNDEFINED
    status: Status = "active"
    last_seen: int = 0
    heartbeat_count: int = 0

    def _given(self) -> dict[str, Any]:
        return {
            "publicKey": self.public_key,
            "apiEndpoint": self.api_endpoint,
            "gossipEndpoint": self.gossip_endpoint,
            "region": self.region,
            "capabilities": self.capabilities,
            "version": self.version,
        }

    def as_join(self) -> dict[str, Any]:
        """The data of this peer's own `join`."""
        return present(nodeId=self.node_id, **self._given(), status=self.status)

    def as_mentioned(self) -> dict[str, Any]:
        """Return the fields that describe this peer in `peer_discovery` or `peer_announcement`."""
        return present(id=self.node_id, **self._given())


def oneself(node_id: str, public_key: str, api_endpoint: str, gossip_endpoint: str) -> Peer:
    """Return the `Peer` that describes the fake node itself."""
    return Peer(
        node_id, public_key, api_endpoint, gossip_endpoint, REGION, [*CAPABILITIES], VERSION
    )


_FIELDS = {
    "publicKey": "public_key",
    "apiEndpoint": "api_endpoint",
    "gossipEndpoint": "gossip_endpoint",
    "region": "region",
    "capabilities": "capabilities",
    "version": "version",
}


class Peers:
    """The known peers by node ID. IDs are compared like the keys of a JavaScript `Map`."""

    def __init__(self) -> None:
        self._peers: dict[Hashable, Peer] = {}

    def __iter__(self) -> Iterator[Peer]:
        return iter(list(self._peers.values()))

    def get(self, node_id: Any) -> Peer | None:
        return self._peers.get(map_key(node_id))

    def record(self, node_id: Any, given: dict[str, Any], now: int) -> Peer:
        """Add or update a peer, and mark it as active. Empty fields don't replace known values."""
        known = self.get(node_id)
        changes = {
            ours: given[theirs]
            for theirs, ours in _FIELDS.items()
            if theirs in given and (known is None or truthy(given[theirs]))
        }
        peer = replace(known or Peer(node_id), **changes, status="active", last_seen=now)
        self._peers[map_key(node_id)] = peer
        return peer

    def active(self) -> list[Peer]:
        return [peer for peer in self if peer.status == "active"]

    def count(self, status: Status) -> int:
        return sum(peer.status == status for peer in self)

    def suspect(self, now: int, timeout: float) -> None:
        """Suspect active peers that were silent for longer than the timeout (ms)."""
        for peer in self.active():
            if now - peer.last_seen > timeout:
                peer.status = "suspected"

    def clean(self, now: int, timeout: float) -> None:
        """Remove inactive and suspected peers that were silent for longer than the timeout (ms)."""
        self._peers = {
            key: peer
            for key, peer in self._peers.items()
            if peer.status == "active" or now - peer.last_seen <= timeout
        }
