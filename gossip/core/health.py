"""The kinds of problem that the health check reports, and the values of `Gossip-Stale`.

These strings are part of the public interface. The health check reports each problem as a *reason*:
the value of a `Problem`, optionally followed by a colon and human-readable details. Only this
module should build or parse that format.
"""

from collections.abc import Iterable
from enum import StrEnum


class Problem(StrEnum):
    """A kind of health problem. `docs/operating/troubleshooting.md` says how to fix each one."""

    ADMISSION = "admission"
    """Some peers joined without authenticating, which `GOSSIP_ADMISSION=accept` allows."""
    ADMISSION_FILES = "admission-files"
    """There is a problem with the cluster key file or the members file."""
    BEHIND = "behind"
    """The node couldn't finish downloading the data, and serves only the keys that it has."""
    BOOTSTRAP = "bootstrap"
    """The node has failed to join a bootstrap peer, and isn't connected to any other node."""
    CATCHING_UP = "catching-up"
    """The node is downloading the cluster's data, or looking for a peer that has the data."""
    CERTIFICATE = "certificate"
    """A TLS certificate expires soon or isn't valid now, or new certificate files are unusable."""
    CLOCK = "clock"
    """The node's clock differs from its peers' clocks."""
    DAMAGED = "damaged"
    """Some stored entries failed their checksums at startup, and haven't been replaced yet."""
    DIFFERS = "differs"
    """The node's data differs from a peer's, and syncing has been stuck for two minutes or more."""
    FETCH = "fetch"
    """The node can't download a legacy node's data over HTTP."""
    FUTURE = "future"
    """Some keys were written by a node whose clock was far ahead of this node's clock."""
    IDENTITY = "identity"
    """Another node uses this node's ID."""
    JOURNAL = "journal"
    """The node can't write to its database."""
    LEGACY_STATE = "legacy-state"
    """The data exceeds `GOSSIP_LEGACY_MAX_STATE_BYTES`, so legacy nodes receive no new keys."""
    LOST = "lost"
    """A member stopped responding and hasn't returned."""
    OFFLINE = "offline"
    """The node was started with `--offline` to inspect a backup."""
    PROVISIONAL = "provisional"
    """The node is new, and hasn't joined a bootstrap peer that may have the cluster's data."""
    QUOTA = "quota"
    """The data uses at least 80% of the storage quota, or entries from peers didn't fit."""
    REDIS = "redis"
    """The worker can't use Redis."""
    REFUSED = "refused"
    """The node is new, and can't join a bootstrap peer that is running. One of the two nodes
    rejects the other, or the peer redirects to a URL that doesn't work."""
    SETTINGS = "settings"
    """The node's processes have different values for some settings."""
    SHARED_URL = "shared-url"
    """Another active member announces this node's `GOSSIP_PUBLIC_URL`."""
    SLOW = "slow"
    """A peer receives application messages more slowly than this node sends them."""
    STANDBY = "standby"
    """The standby worker is gone, so no process would take over from the active worker."""
    STARTING = "starting"
    """The node has just started, and is connecting to members or fetching writes that it missed."""
    STOPPING = "stopping"
    """The node is shutting down."""
    SUSPECTED = "suspected"
    """A member has stopped responding, but isn't lost yet."""
    TOKENS_FILE = "tokens-file"
    """The token file is invalid or unreadable. The previous tokens still apply."""
    TOMBSTONES = "tombstones"
    """Tombstones use so much of the quota that deletes of missing keys fail, or soon will."""
    UNENCRYPTED = "unencrypted"
    """Some of the node's connections are unencrypted, although others are encrypted."""
    UNREACHABLE = "unreachable"
    """This node can't connect to a member that appears to be alive."""
    WORKER = "worker"
    """The web process can't reach the worker process."""

    def reason(self, detail: str = "") -> str:
        """Return the string that reports this problem, in the form `kind` or `kind: detail`."""
        return f"{self}: {detail}" if detail else self.value


def kind_of(reason: str) -> str:
    """Return the kind of problem at the start of a reason string.

    The result is a plain string, so that a reason that isn't in `Problem` raises no error.
    """
    return reason.partition(":")[0]


def by_kind(reasons: Iterable[str]) -> dict[str, str]:
    """Map each kind of problem to its last reason string. A `Problem` works as a key."""
    return {kind_of(reason): reason for reason in reasons}


class Mark(StrEnum):
    """A value of the `Gossip-Stale` header, which says why a response may be incomplete."""

    WORKER = "worker"
    """The web process can't reach the worker, and responds from stored data."""
    PROVISIONAL = "provisional"
    """The node is new, and hasn't joined its cluster yet."""
    BEHIND = "behind"
    """The node hasn't finished downloading the data, or its quota is too small for all of it."""
    MINORITY = "minority"
    """The node appears to be on the minority side of a network partition, for example because it
    recently lost contact with at least half of the cluster.
    """
    PARTIAL = "partial"
    """A listing may be missing keys whose stored entries are corrupt."""
