"""The Python API of the local node, which runs in this process or in another on this machine.

The API, the commands and host applications use these functions only. Those that wait for the node
have two forms: `aget`, `aset` and so on are coroutines for any event loop; `get`, `set` and so on
are for threads. Except for `get`, `get_value` and `get_many`, the forms for threads raise
`RuntimeError` in the node's own event loop, where blocking would stop the node that they wait for.

    GossipError
    ├── NoEngine         no node runs in this process, and none responds in another
    ├── Unavailable      the node cannot respond now
    ├── UnknownKey       this key has no entry to delete; also a KeyError
    ├── EntryFault       the key, the value or the tag breaks the rules; nothing was written
    ├── UnknownMember    there is no such member to forget; also a KeyError
    ├── ForgetRefused    the member is connected
    ├── WriteRefused     the node did not write, and will not
    ├── SendRefused      the node sent nothing: the addressee is unreachable, or peers lag behind
    ├── WatchRefused     there are too many watchers or listeners already, or the node stops
    ├── WatchEnded       the watch is over: its reader was too slow, or the node stops or is lost
    ├── WriteUnconfirmed the write is made and spreads, but too few nodes confirmed their copy
    └── WriteUnanswered  the node did not respond, or stops: the write may still happen
"""

import gossip.deprecated  # noqa: F401  (adds attributes to the classes below)
from gossip.core.errors import (
    EntryFault,
    GossipError,
    WriteRefused,
    WriteUnanswered,
    WriteUnconfirmed,
)
from gossip.core.events import Copies
from gossip.core.replica.conditions import Absent, All, AtVersion, Condition, OneOf, Present, Simple
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberView
from gossip.runtime.backpressure import SendRefused, Written
from gossip.runtime.history import SAMPLE, Record, Sample
from gossip.runtime.instruments import Distribution, Vitals
from gossip.runtime.listeners import Gap, Listener, Message
from gossip.runtime.ports import Unavailable
from gossip.runtime.watch import Change, ChangeKind, Subscription, Watch, WatchEnded, WatchRefused
from gossip.runtime.watchers import WatchCounts
from gossip.services.batches import (
    Write,
    abatch,
    adelete_prefix,
    amerge,
    batch,
    delete_prefix,
    merge,
)
from gossip.services.cluster import (
    Health,
    PeerCounts,
    Readiness,
    aforget,
    ahealth,
    ahistory,
    amembers,
    aoverview,
    ask_for_links,
    atag,
    atags,
    auntag,
    avitals,
    forget,
    health,
    history,
    members,
    overview,
    ready,
    stale_for,
    tag,
    tags,
    untag,
    vitals,
)
from gossip.services.data import (
    aaside,
    adelete,
    adrop_aside,
    aentries,
    aget,
    aget_many,
    aget_value,
    aset,
    aside,
    aslices,
    delete,
    drop_aside,
    entries,
    get,
    get_many,
    get_value,
    set,  # noqa: A004  (the word that users know)
    slices,
)
from gossip.services.dispatch import ForgetRefused, NoEngine, UnknownKey, UnknownMember
from gossip.services.messages import (
    LONGEST_WAIT,
    Outgoing,
    aask,
    alisten,
    areply,
    asend,
    asend_many,
    ask,
    listen,
    listener_counts,
    reply,
    send,
    send_many,
)
from gossip.services.validation import LIMITS, LONGEST_TTL, checked_key
from gossip.services.watching import watch, watch_counts

__all__ = [
    "LIMITS", "LONGEST_TTL", "LONGEST_WAIT", "SAMPLE", "Absent", "All", "AtVersion", "Change",
    "ChangeKind", "Condition", "Copies", "Distribution", "Entry", "EntryFault", "ForgetRefused",
    "Gap", "GossipError", "Health", "Listener", "MemberView", "Message", "NoEngine", "OneOf",
    "Outgoing", "PeerCounts", "Present", "Readiness", "Record", "Sample", "SendRefused", "Simple",
    "Subscription", "Unavailable", "UnknownKey", "UnknownMember", "Vitals", "Watch", "WatchCounts",
    "WatchEnded", "WatchRefused", "Write", "WriteRefused", "WriteUnanswered", "WriteUnconfirmed",
    "Written", "aaside", "aask", "abatch", "adelete", "adelete_prefix", "adrop_aside", "aentries",
    "aforget", "aget", "aget_many", "aget_value", "ahealth", "ahistory", "alisten", "amembers",
    "amerge", "aoverview", "areply", "asend", "asend_many", "aset", "aside", "ask", "ask_for_links",
    "aslices", "atag", "atags", "auntag", "avitals", "batch", "checked_key", "delete",
    "delete_prefix", "drop_aside", "entries", "forget", "get", "get_many", "get_value", "health",
    "history", "listen", "listener_counts", "members", "merge", "overview", "ready", "reply",
    "send", "send_many", "set", "slices", "stale_for", "tag", "tags", "untag", "vitals", "watch",
    "watch_counts",
]  # fmt: skip
