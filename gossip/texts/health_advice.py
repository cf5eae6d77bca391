"""What each health status and each kind of health problem means, and what to do about it.

The status page, the admin, `gossipnode health` and the log on a terminal all show these texts, and
`docs/conf.py` adds them to the troubleshooting page. They are plain text, with commands between
backticks. This module doesn't import Django, so that the command starts quickly.
"""

from typing import NamedTuple


class Explanation(NamedTuple):
    """The user-facing explanation of a health status or of a kind of problem."""

    name: str
    """The short name of the status or problem, such as `healthy` or `journal`."""
    title: str
    meaning: str
    advice: str = ""


STATUSES = (
    Explanation(
        "healthy",
        "Healthy",
        "This node is connected to other members and is working normally.",
    ),
    Explanation(
        "degraded",
        "Degraded",
        "This node is running, but it has a problem.",
        "This page lists each problem and what to do about it.",
    ),
    Explanation(
        "isolated",
        "Isolated",
        "No other node is connected. Reads and writes work, but writes aren't replicated.",
        "This is normal if you run only one node. Otherwise, add a running node to this node's"
        " GOSSIP_BOOTSTRAP_PEERS, or start another node with this one as its bootstrap peer.",
    ),
)

SUSPECTED = Explanation(
    "suspected",
    "Members are suspected",
    "A suspected member has stopped responding. If it doesn't respond again soon, it is marked as"
    " lost.",
    "Unless you are restarting the member, check its machine, its process and the network."
    " If most members are suspected, check the network of this node's machine first.",
)
LOST = Explanation(
    "lost",
    "Members are lost",
    "A lost member stopped responding and hasn't returned. It may be down, or it may be"
    " unreachable and have writes that this node is missing.",
    "Start the member again or, if it is gone for good, run `gossipnode forget --lost`.",
)
OTHER = Explanation(
    "other",
    "Unknown problem",
    "This node reports a problem that this release of gossipnode can't explain.",
    "Check the node's log for details.",
)
REASONS = (
    Explanation(
        "admission",
        "Some members are not authenticated",
        "The listed members joined without authenticating, which GOSSIP_ADMISSION=accept allows.",
        "Give each of these members the cluster key, and then unset GOSSIP_ADMISSION.",
    ),
    Explanation(
        "admission-files",
        "The cluster key file or members file has an error",
        "The cluster key file or the file of allowed members is invalid. If a line was"
        " accidentally appended to a comment, only that line is ignored. After any other error,"
        " the node keeps using the file's previous contents, but its next start would fail.",
        "Correct the listed file. The node reloads it automatically.",
    ),
    Explanation(
        "behind",
        "This node could not catch up",
        "This node could not fetch all of the cluster's data. It serves the keys that it has, and"
        " keeps trying. A key that is missing here may exist on another node, so this node is not"
        " ready.",
        "Start or repair the peer that has the data. If this node's quota is full, raise it.",
    ),
    Explanation(
        "bootstrap",
        "No bootstrap peer is available",
        "This node can't join any of the nodes in GOSSIP_BOOTSTRAP_PEERS.",
        "Start one of those nodes. This node keeps retrying.",
    ),
    Explanation(
        "catching-up",
        "This node is catching up",
        "This node is fetching the cluster's data, because it is new or was offline for a long"
        " time. It accepts unconditional writes and serves the keys that it already has. Reads of"
        " other keys, conditional writes, listings, watches and /readyz fail with HTTP 503.",
        "Keep the other nodes running until this node's /readyz returns 200.",
    ),
    Explanation(
        "certificate",
        "A certificate needs attention",
        "This node's TLS certificate, or the CA certificate in GOSSIP_CA_FILE, has expired or"
        " expires soon. This problem is also reported if new certificate files are unusable. In"
        " that case, the node keeps using its previous certificate.",
        "Renew or correct the listed file. The node reloads it automatically.",
    ),
    Explanation(
        "clock",
        "Clocks differ",
        "This node's clock differs from its peers' clocks. A node with two or more peers rejects"
        " writes while its clock is more than GOSSIP_MAX_CLOCK_SKEW away from most of theirs.",
        "Synchronize the clocks of all machines, for example with NTP.",
    ),
    Explanation(
        "damaged",
        "Stored keys are damaged",
        "The stored copies of the listed keys failed their checksums, and were moved to the table"
        " gossip_damaged. Until a peer supplies such a key, or you write or delete it, reading it"
        " fails with HTTP 503 and listings omit it. A write that hadn't replicated is lost.",
        "Check the disk. If no peer has a key, write it again with `gossipnode set`, or delete"
        " it with `gossipnode delete`.",
    ),
    Explanation(
        "differs",
        "The data differs between nodes",
        "This node's data has differed from the listed peers' data for several minutes. Clients"
        " may read different values from different nodes.",
        "Check the health of those peers. Look for `input_refused` in their logs and this node's.",
    ),
    Explanation(
        "fetch",
        "A legacy node's data can't be fetched",
        "This node can't download the data of a legacy (TypeScript) node. Writes made on that node"
        " may be missing here.",
        "Check that the legacy node's HTTP API is reachable from this machine.",
    ),
    Explanation(
        "future",
        "Some keys have versions in the future",
        "The listed keys have versions (timestamps) that are more than GOSSIP_MAX_CLOCK_SKEW ahead"
        " of this node's clock. You can still overwrite these keys, except from a legacy node."
        " After a network partition, the side that wrote such a key more often wins, even if its"
        " value is older.",
        "Correct the clock that was fast. Then copy the values to new key names, and delete the"
        " old keys.",
    ),
    Explanation(
        "identity",
        "Another node has the same ID",
        "Another node is using this node's ID, for example because a data directory was copied.",
        "Give one of the two nodes another NODE_ID or, if that isn't set, an empty data"
        " directory. Keep the old directory, which may contain admin users and your own tables.",
    ),
    Explanation(
        "journal",
        "This node cannot write to its database",
        "Writes are rejected because they can't be saved to disk. Reads continue to work.",
        "Check that the database is reachable and its disk isn't full. Writes then resume.",
    ),
    Explanation(
        "legacy-state",
        "The data is too large for legacy nodes",
        "The data is larger than GOSSIP_LEGACY_MAX_STATE_BYTES. Legacy (TypeScript) nodes have no"
        " quota and could run out of memory, so the listed nodes receive no new keys. They receive"
        " only updates and deletions of the keys that they already have, so they can't replace"
        " this node.",
        "Delete large values, or raise that limit if the legacy nodes have enough memory.",
    ),
    LOST,
    Explanation(
        "offline",
        "This node is serving a backup",
        "This node was started with --offline. It serves the contents of a directory, rejects"
        " writes and doesn't connect to other nodes.",
    ),
    Explanation(
        "provisional",
        "This node is waiting for its cluster",
        "This node is new, and a bootstrap peer that may have the cluster's data doesn't respond."
        " This node serves the keys that it has and accepts unconditional writes, but a key that"
        " is missing here may exist on another node. Conditional writes, exports and /readyz fail"
        " with HTTP 503.",
        "Start the listed nodes. If this is the first node of a new cluster, start it without"
        " GOSSIP_BOOTSTRAP_PEERS.",
    ),
    Explanation(
        "quota",
        "The storage quota is full or nearly full",
        "The data uses at least 80% of the quota, GOSSIP_MAX_STATE_BYTES. At 100%, writes that add"
        " data fail with HTTP 507, but reads and deletes continue to work. At 150%, this node also"
        " rejects updates from its peers, and reading a key that it lacks fails with HTTP 503.",
        "Delete keys that you no longer need, or raise GOSSIP_MAX_STATE_BYTES on all nodes.",
    ),
    Explanation(
        "redis",
        "Redis isn't working",
        "Reads and writes continue to work, but a standby worker can't take over, and Channels"
        " consumers may miss messages.",
        "Check that Redis is running and isn't full. The worker logs the error as `lease_failing`.",
    ),
    Explanation(
        "refused",
        "This node cannot join its cluster",
        "This node is new, and a bootstrap peer responds, but the two can't connect. Either one"
        " rejects the other, or the peer redirects to a URL that doesn't work from here. This node"
        " is not ready, and doesn't start a second cluster.",
        "Give this node the same cluster key and cluster name as the peer, and an ID of its own.",
    ),
    Explanation(
        "shared-url",
        "Another node has the same URL",
        "The listed members announce the same GOSSIP_PUBLIC_URL as this node, for example because"
        " a node's settings were copied to another machine. Other nodes can't choose which of them"
        " they reach at that URL.",
        "Set GOSSIP_PUBLIC_URL to each node's own address (`none` behind NAT), and restart it.",
    ),
    Explanation(
        "slow",
        "Some members receive messages too slowly",
        "The listed members receive application messages more slowly than this node sends them."
        " They may receive messages late or miss some, and a message addressed to one of them may"
        " be rejected. Writes reach them late too. Other members aren't delayed.",
        "Check the network and load of those members, or send fewer messages.",
    ),
    Explanation(
        "settings",
        "This node's processes have different settings",
        "This node's processes have different values for the listed variables. Only the values of"
        " the worker, which is the process that runs the node, take effect.",
        "Give all processes the same values, and restart those that had old values.",
    ),
    Explanation(
        "standby",
        "The standby worker is gone",
        "This node had a standby worker, which would take over if the active worker failed. The"
        " standby worker is no longer running.",
        "Start another worker. Until you do, the node will stop if its active worker stops.",
    ),
    Explanation(
        "starting",
        "The node is starting",
        "This node is connecting to the members that it knows, and fetching the writes that it"
        " missed while it was stopped.",
        "Wait. This can take up to ten seconds.",
    ),
    Explanation(
        "stopping",
        "The node is stopping",
        "This node is telling the other members that it is leaving, and no longer accepts writes.",
        "Nothing, if you meant to stop the node.",
    ),
    SUSPECTED,
    Explanation(
        "tokens-file",
        "The token file is invalid",
        "The token file has changed and can't be used. The previous tokens still apply, but the"
        " node's next start would fail.",
        "Correct the listed line. The node reloads the file automatically.",
    ),
    Explanation(
        "tombstones",
        "Deletes are filling the storage quota",
        "Records of deleted and expired keys (tombstones) take the data to at least 130% of the"
        " quota. At 140%, deleting a key that this node doesn't have fails with HTTP 507.",
        "Raise GOSSIP_MAX_STATE_BYTES on all nodes. If your site deletes many keys from"
        " GossipCache, or lets many expire, move them to another cache backend.",
    ),
    Explanation(
        "unencrypted",
        "Some connections are not encrypted",
        "Anyone on the network between this node and the listed members can read and modify their"
        " traffic. This node's other connections are encrypted.",
        "Give those members the cluster key, or connect to them with TLS.",
    ),
    Explanation(
        "unreachable",
        "Some members are unreachable",
        "This node can't connect to the listed members, although other nodes are connected to"
        " them.",
        "Check HOST on those members. If it is a loopback address, as it is by default, they accept"
        " connections only from their own machine. Then check GOSSIP_PUBLIC_URL and the firewall.",
    ),
    Explanation(
        "worker",
        "The worker isn't responding",
        "The worker, which is the process that runs this node, doesn't respond. Writes fail, and"
        " reads may return old values.",
        "The worker may be busy or loading its keys, or a standby may be taking over. If no worker"
        " is running, start `python manage.py rungossip --no-web`. If you use Redis, check it too.",
    ),
    OTHER,
)


def explain_status(name: str) -> Explanation:
    """Return the explanation of a health status such as `degraded`."""
    return next((each for each in STATUSES if each.name == name), OTHER)


def explain_reason(reason: str) -> Explanation:
    """Return the explanation of a health reason such as `journal: disk full`, by its first word.

    The result is `OTHER` for an unknown kind of problem, which a newer release may report.
    """
    kind = reason.partition(":")[0]
    return next((each for each in REASONS if each.name == kind), OTHER)
