"""Checks that a deployment is closed to callers that have neither a token nor a cluster key."""

from collections.abc import Callable

from tests.integration.cluster_keys import NOT_ADMITTED
from tests.support.clients.node_client import Answer, Peer

PROBES = ("/health", "/healthz", "/readyz", "/gossip/health")
READS = (
    *("/", "/gossip/data", "/gossip/data/k", "/gossip/state", "/gossip/export"),
    *("/gossip/events", "/gossip/peers", "/v1/kv/?recurse"),
)


def assert_serves_only_probes(request: Callable[..., Answer], refusal: int = 401) -> None:
    """Assert that requests without a token reach the probes, but can't read, export or write."""
    assert {path: request("GET", path).status for path in PROBES} == dict.fromkeys(PROBES, 200)
    statuses = {path: request("GET", path).status for path in READS}
    assert statuses == dict.fromkeys(READS, refusal), statuses
    assert request("PUT", "/gossip/data/k", b"1").status == refusal
    assert request("DELETE", "/gossip/data/k").status == refusal


def assert_cannot_join(peer: Peer) -> None:
    """Assert that the node closes the connection of a peer that has no cluster key."""
    peer.join()
    assert peer.close_code() == NOT_ADMITTED
