"""The texts of the status page: explanations of health, and labels of refusals."""

import re
from typing import NamedTuple

from django.utils.html import escape
from django.utils.safestring import SafeString

from gossip.core.health import kind_of


def with_code(text: str) -> SafeString:
    """Return the text as HTML, in which whatever stood between backticks is code."""
    return SafeString(re.sub(r"`([^`]+)`", r"<code>\1</code>", escape(text)))


class Explanation(NamedTuple):
    """The explanation of one state."""

    name: str
    """The name in `GET /gossip/health`."""
    title: str
    meaning: str
    advice: str = ""


STATUSES = (
    Explanation(
        "healthy",
        "Healthy",
        "This node is connected to others and does its work.",
    ),
    Explanation(
        "degraded",
        "Degraded",
        "This node works, but not all is well.",
        "Each thing that is wrong is named here, with what to do.",
    ),
    Explanation(
        "isolated",
        "Alone",
        "No other node is connected. Reads and writes work here, and reach nobody else.",
        "If this node is meant to be the only one, all is well. Otherwise name a node that runs in"
        " GOSSIP_BOOTSTRAP_PEERS, or start one that names this node.",
    ),
)

SUSPECTED = Explanation(
    "suspected",
    "Members are suspected",
    "A suspected member has stopped responding. It is lost unless it refutes that in time.",
    "If you did not restart it, look at its machine, its process and its network.",
)
LOST = Explanation(
    "lost",
    "Members are lost",
    "A lost member fell silent and did not come back. It may have stopped, or it may be cut off and"
    " hold writes that this node lacks.",
    with_code(
        "Look at its machine, and start it again. If it will not return, forget it with"
        " `gossipnode forget`, or under Members in the admin."
    ),
)
OTHER = Explanation(
    "other",
    "Something else",
    "This node reports something that this page has no words for.",
    "The log of the node says more.",
)
REASONS = (
    Explanation(
        "admission",
        "Some members are not authenticated",
        "With GOSSIP_ADMISSION=accept, nodes take part that have not proved that they belong here.",
        "Give each of them the cluster's keys. Once nobody is named here any more, leave"
        " GOSSIP_ADMISSION out, and only members get in.",
    ),
    Explanation(
        "admission-files",
        "An admission file has a mistake",
        "The file of the cluster's keys or of its members is wrong. If a line is joined to a"
        " comment, only that line does not count. Otherwise what the file held before stays in"
        " force until the next start, which would fail.",
        "Fix the file that is named here. This node reads it again by itself.",
    ),
    Explanation(
        "behind",
        "This node could not catch up",
        "This node could not fetch all of the cluster's data. It serves what it has and keeps"
        " trying. A key that is missing here may exist elsewhere, so the node is not ready.",
        "Bring back or repair the peer that has the data. If that peer is gone for good, restart"
        " this node.",
    ),
    Explanation(
        "bootstrap",
        "Nobody to join",
        "None of the nodes in GOSSIP_BOOTSTRAP_PEERS lets this one join.",
        "Check that they run and that their addresses are right. This node goes on trying.",
    ),
    Explanation(
        "catching-up",
        "This node is catching up",
        "This node fetches the cluster's data, because it is new or was away for long. It takes"
        " plain writes and serves the keys that it has. Other keys, conditions, listings, watches"
        " and /readyz get 503.",
        "Wait until /readyz answers 200, and keep the other nodes running until then.",
    ),
    Explanation(
        "certificate",
        "A certificate needs attention",
        "A TLS certificate of this node, or the certificate authority in GOSSIP_CA_FILE, expires"
        " soon or has expired. Or the files have changed and cannot be used, in which case the node"
        " keeps using the certificate that it has.",
        "Renew the certificate, or correct the file that is named here. This node reads the files"
        " again by itself.",
    ),
    Explanation(
        "clock",
        "Clocks differ",
        "The clock of this node differs from those of the others. If it is far off, the node"
        " refuses writes.",
        "Synchronise the clocks of the machines, with NTP for example.",
    ),
    Explanation(
        "damaged",
        "Stored keys are damaged",
        "The stored rows of these keys failed their check. Each answers 503 here until a peer"
        " supplies it, or somebody writes or deletes it.",
        with_code(
            "Check the disk. If no peer has a key, write it again with `gossipnode set`, or delete"
            " it with `gossipnode delete`."
        ),
    ),
    Explanation(
        "differs",
        "The data differs from that of peers",
        "The data of this node has differed from that of the named peers for minutes, so clients"
        " may read different values there.",
        "Look at the refused input under Counters, here and at those peers, and at their health.",
    ),
    Explanation(
        "fetch",
        "The state of a peer cannot be fetched",
        "A deployed TypeScript node holds data that this node cannot read. Writes at that node"
        " may be missing here.",
        "Look whether this machine reaches the HTTP address of that node, whether that node"
        " announces one that works from here, and how large its state is.",
    ),
    Explanation(
        "future",
        "Versions from the future",
        "The versions of these keys are more than GOSSIP_MAX_CLOCK_SKEW ahead of this node's clock."
        " Writes still replace them, but those of legacy nodes do not, and after a split of the"
        " network the side with more writes wins.",
        "Set the clock that was wrong. Then delete each key and use another name for it.",
    ),
    Explanation(
        "identity",
        "Another node has this id",
        "Another node claims to be this one, perhaps from a copied data directory.",
        "Stop one of the two, and give it a data directory and a NODE_ID of its own. Keep the old"
        " directory: it may have the admin's users and your own tables.",
    ),
    Explanation(
        "journal",
        "The store takes no writes",
        "Writes cannot be made durable, so they are refused. Reads go on.",
        "Look for a full, broken or frozen disk, or for missing permissions, where GOSSIP_DATA_DIR"
        " is; with DATABASE_URL, look whether the database server answers.",
    ),
    Explanation(
        "legacy-state",
        "The state is too large for legacy nodes",
        "The state takes more than GOSSIP_LEGACY_MAX_STATE_BYTES. A legacy node has no quota and"
        " could die of it, so the named ones get only updates and deletes of the keys that they"
        " hold. They cannot take over from this node.",
        "Delete large values, or raise GOSSIP_LEGACY_MAX_STATE_BYTES on all nodes if the legacy"
        " nodes have the memory. They then get the keys that they lack. Deleted and expired keys"
        " count too, since a legacy node forgets none.",
    ),
    LOST,
    Explanation(
        "offline",
        "This node shows a backup",
        "The node was started with --offline: it shows what a directory holds, takes no writes and"
        " speaks to no other node.",
    ),
    Explanation(
        "provisional",
        "This node is provisional",
        "This node is new, and a bootstrap peer that may have the data is silent. It serves its"
        " keys and takes plain writes, but a key that is missing here may exist. Conditions,"
        " exports and /readyz get 503. It starts a new cluster after GOSSIP_FOUND_AFTER.",
        "Start the named nodes. To begin a new cluster here, start this node without"
        " GOSSIP_BOOTSTRAP_PEERS.",
    ),
    Explanation(
        "quota",
        "The state is near or at its quota",
        "The state takes 80 % of GOSSIP_MAX_STATE_BYTES or more. At the quota, writes that grow the"
        " state get 507; reads and deletes go on. At one and a half times the quota, this node also"
        " refuses the entries of its peers.",
        "Stop the writer that fills the state and delete what you do not need, or raise"
        " GOSSIP_MAX_STATE_BYTES on all nodes if they have the memory. Remembered deletes have"
        " half of the quota beside it, and go after GOSSIP_TOMBSTONE_GRACE.",
    ),
    Explanation(
        "refused",
        "This node cannot join its cluster",
        "This node is new, and a bootstrap peer has answered, but the two can't connect. Either"
        " they refuse each other, or the peer redirects to a URL that doesn't work from here. This"
        " node doesn't start a second cluster, and is not ready.",
        "Give this node the cluster keys and the name of that cluster, and an ID of its own. If a"
        " redirect failed, correct GOSSIP_PUBLIC_URL on the peer. The logs show the cause.",
    ),
    Explanation(
        "slow",
        "Members take messages too slowly",
        "The named members do not take messages as fast as this node sends them. They get them"
        " late, or get gaps, and a message to one of them may be refused. Others are not held up.",
        "Look at their network and their load, or at those of this node if all peers are named. Or"
        " send less to all members.",
    ),
    Explanation(
        "settings",
        "Settings differ",
        "This node is several processes, and they have different values for the named variables."
        " Only those of the process that runs the node apply.",
        "Give all the same values, and restart those that have old ones.",
    ),
    Explanation(
        "standby",
        "No standby",
        "This node is several processes, and the one that stood by to go on with it is gone.",
        "Start another worker. Until then the node stops with the one that runs it.",
    ),
    Explanation(
        "starting",
        "The node is starting",
        "It connects to the members that it knows, for two seconds at most.",
        "Wait.",
    ),
    Explanation(
        "stopping",
        "The node is stopping",
        "It notifies the other members and takes no more writes.",
        "Nothing to do, if somebody meant it to stop.",
    ),
    SUSPECTED,
    Explanation(
        "tokens-file",
        "The file of tokens cannot be read",
        "The file of tokens has changed and cannot be used. What it held before stays in force"
        " until the next start, which would fail.",
        "Fix the line that is named here. This node reads the file again by itself.",
    ),
    Explanation(
        "unencrypted",
        "Some links are not encrypted",
        "Whoever is on the way to these members can read and change what this node exchanges with"
        " them. Its other links are encrypted.",
        "Upgrade these members and give them the cluster's keys, or connect them by TLS.",
    ),
    Explanation(
        "unreachable",
        "Members out of reach",
        "Others are connected to members that this node cannot connect to.",
        "Look for a firewall between them and this machine, and whether each announces an address"
        " of its own in GOSSIP_PUBLIC_URL.",
    ),
    Explanation(
        "worker",
        "No worker runs the node",
        "This node is several processes, and the one that runs it is silent. Writes are refused,"
        " and what is read may be old.",
        "A second worker takes over by itself within seconds. Look whether one runs, and Redis.",
    ),
    OTHER,
)

STALE = {
    "worker": "No worker responds, so this process shows its database or its last view.",
    "provisional": "This node is new and has met no node that has the cluster's data.",
    "behind": "This node does not have all of the cluster's data yet.",
    "minority": "At least half of the cluster is silent, or this node has no peer left.",
    "partial": "Listings may omit keys, because some are damaged.",
}
"""The values of `Gossip-Stale`."""

ADMISSION = {
    "off": "any node",
    "accept": "any node, with or without a key",
    "require": "members only",
}

REFUSED = {
    "admission": "Connections of nodes that did not prove membership",
    "answer-blocked": "Requests for data on a blocked connection",
    "answer-late": "Answers that came too late to matter",
    "data": "Messages with invalid content",
    "decryption": "Encrypted frames that were changed, dropped or repeated on their way",
    "deleted-value": "Deletions that carry a value",
    "depth": "Values nested too deeply",
    "entry": "Invalid updates",
    "envelope": "Invalid messages",
    "exchange": "Unknown kinds of exchange",
    "expiry": "Updates with an impossible expiry",
    "fetch": "Answers over HTTP that could not be used",
    "floor": "Old deletions, and values that they had deleted",
    "heartbeat": "Heartbeats that were too many, too large or unsafe to forward",
    "id-taken": "Connections of legacy nodes with the id of a living member",
    "json": "Frames that are not JSON",
    "keep-overloaded": "Requests for copies while too many were being stored",
    "key": "Keys that are too long or empty",
    "links": "Connections over the limit",
    "loopback-endpoint": "Members with a loopback address",
    "members-full": "Members over the limit",
    "not-admitted": "Messages of strangers, where only members may take part",
    "not-joined": "Messages before a join",
    "not-listed": "Members that are not in the members file",
    "owner": "Updates of keys that belong to a node, not signed by it",
    "peer-record": "Invalid entries in lists of members",
    "plain-peers": "Lists of peers over HTTP that could not be used",
    "plain-state": "States over HTTP that could not be used",
    "post": "Invalid frames of users' messages",
    "post-blocked": "Users' messages for a peer that does not read",
    "post-origin": "Users' messages whose sender is unknown or not proven",
    "post-stale": "Users' messages that are too old, or from a clock that is off",
    "post-unreachable": "Users' messages for a member that cannot get them",
    "pull-endless": "Answers without an end",
    "pull-timeout": "Answers that did not come in time",
    "quota": "Updates of peers for which the state had no room",
    "record": "Invalid or unsigned member records",
    "size": "Frames that are too large",
    "tag": "Invalid tags",
    "type": "Unknown types of messages",
    "unsafe-endpoint": "Addresses that were not passed on, since they would kill a legacy node",
    "value-json": "Values that are not JSON",
    "value-size": "Values that are too large",
    "version": "Versions that are no versions",
}
"""The texts for reasons of refusals; any other reason is shown by its name."""


def explain_status(name: str) -> Explanation:
    return next(word for word in STATUSES if word.name == name)


def explain_reason(reason: str) -> Explanation:
    """Return the explanation of a reason, which begins with the name of its kind."""
    return next((word for word in REASONS if word.name == kind_of(reason)), OTHER)
