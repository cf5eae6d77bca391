"""The interfaces between the parts of a running node.

    transport ── Wire ──▶ driver ◀── Journal ── stores
                            ▲
    services ── NodePort ───┘

Every implementation of a port passes the contract tests of `tests/contracts`.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Final, Protocol

from gossip.core.effects import Dial, Fetch
from gossip.core.errors import GossipError
from gossip.core.events import Copies, KeyWrite, RequestId
from gossip.core.members.record import PeerRecord
from gossip.core.replica.conditions import Condition
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.stats import MemberFilter, MemberView, Overview
from gossip.core.user_messages import Outgoing
from gossip.runtime.backpressure import Written
from gossip.runtime.history import Record
from gossip.runtime.instruments import Histogram, Vitals
from gossip.runtime.listeners import Listener, Topics
from gossip.runtime.watch import ChangeFilter, Watch
from gossip.runtime.watchers import WatchCounts

STEP: Final = 500
"""Maximum number of entries in one step of `NodePort.entries`."""


class Wire(Protocol):
    """The sending half of one open WebSocket, dialed or accepted."""

    async def send(self, frame: str | bytes) -> None:
        """Send a text or binary frame. Waits while the peer does not read. No-op once closed."""

    async def close(self, code: int, reason: str) -> None:
        """Send a close frame after all other frames; release the socket within two seconds."""


class TakenOver(GossipError):
    """Another process has taken over this node. The text is one line for the operator."""


class EpochOver(TakenOver):
    """The epoch of this process is over, so it may not store anything more.

    `theirs` is the epoch in the store; None if the store no longer has the node.
    """

    def __init__(self, ours: int, theirs: int | None) -> None:
        super().__init__(
            "another process has taken over this node: the epoch is"
            f" {'gone' if theirs is None else theirs}, ours was {ours}"
        )


class DatabaseLost(TakenOver):
    """A node with another id has taken the database over."""

    def __init__(self, node_id: str) -> None:
        super().__init__(
            f"the node {node_id} has taken this node's database: each node needs a database of its"
            " own. This node stays down; a restart takes the database back"
        )


class Journal(Protocol):
    """Durable storage for the state of the node.

    All methods but the coroutines return at once. A thread of the journal does the work, in the
    order of the calls, with many calls in one transaction. Callbacks run in the event loop, in the
    same order.
    """

    def commit(self, request: RequestId, *entries: Entry) -> None:
        """Make all these entries durable or none, then call back `committed` or `failed`.

        If the connection to the store breaks during the commit, neither is called before the store
        reports whether the write is there.
        """

    def store_entry(self, entry: Entry) -> None:
        """Write an entry behind, coalesced by key. While the store fails, keep it and try again."""

    def forget_entry(self, tombstone: Entry) -> None:
        """Remove a tombstone, written behind, unless the store has a greater entry by then."""

    def store_sync_status(
        self, sync_status: SyncStatus, stored: Callable[[SyncStatus], None]
    ) -> None:
        """Write the sync status after all entries queued so far; call `stored` once it is durable.

        A later status replaces one that still waits, which is then not reported.
        """

    def store_peer(self, peer: PeerRecord) -> None:
        """Remember a member, written behind."""

    def forget_peer(self, node_id: str) -> None:
        """Forget a member, written behind."""

    def store_record(self, record: Record) -> None:
        """Keep a record, written behind; drop old ones. While the store fails, keep the latest."""

    @property
    def commit_seconds(self) -> Histogram:
        """The time from `commit` until a write is durable, for the oldest write of each group."""

    @property
    def backlog(self) -> int:
        """Entries and peers that wait to be written behind."""

    @property
    def full(self) -> bool:
        """Whether so many wait that `wait_for_room` would wait."""

    @property
    def error(self) -> str | None:
        """The error of the store while it fails; None while it works."""

    async def wait_for_room(self) -> None:
        """Return once the backlog has room again; at once if it has."""

    async def wait_ended(self) -> None:
        """Return once the thread has ended. Raises the exception that ended it, if there was one.

        `EpochOver` means that another process has taken over: writes that this one had not yet
        acknowledged are not stored. Any other is a bug. Nothing is stored from then on.
        """

    async def close(self) -> None:
        """Write what waits, as far as the store allows, and end the thread, within two seconds."""


class OwnershipGuard(Protocol):
    """Guards this process's ownership of the node, which another process may take over."""

    @property
    def late(self) -> bool:
        """Whether `check` must return before the node does anything else. Cheap."""

    async def check(self) -> None:
        """Return once it is certain that this process owns the node; raise `TakenOver` if not."""

    async def run(self) -> None:
        """Keep the ownership until cancelled. Raises `TakenOver` once it is lost."""


Committed = Callable[[tuple[RequestId, ...]], None]
Failed = Callable[[tuple[RequestId, ...], str], None]

NO_LOOP: Final = object()
"""The `loop` of a port that only reads entries, in the caller's thread. Its `peek` is always
certain, and its `entries` never suspends."""


class Unavailable(GossipError):
    """The node can't handle the call right now. Nothing was changed, and you can retry later.

    For example, the node didn't respond in time, or it is new and still downloading the data. A new
    node raises this exception instead of reporting that a key doesn't exist.
    """


class Unsure(Unavailable):
    """The node cannot say that a key is absent. `reason` is `behind` or `damaged`."""

    def __init__(self, reason: str, detail: str) -> None:
        super().__init__(detail)
        self.reason = reason


class Incomplete(Unsure):
    """The node has not caught up, and does not expect to soon: it is provisional, or stalled.

    `/gossip/data`, `data/:key` and `state` still respond, with the header `Gossip-Stale`.
    """


class NodePort(Protocol):
    """The interface through which services use the node.

    Use coroutines, iterators and `watch` in `loop` only. `ready`, `stale_for` and the counts
    return at once, in any thread.

    A read that begins after a write was acknowledged to any client sees that write, or a later one
    of its key. No read sees a write that is not durable. Several reads see the same state only if
    an implementation says so. Returned objects never change. Reads and `forget` may raise
    `Unavailable`, within seconds if the node does not respond.

    While the node catches up, all that depends on absent keys waits a moment. After that `get`,
    the first step of `entries` and `watch` raise `Unsure`, and a write with a condition is refused.
    If it cannot catch up now, `get` raises `Incomplete` for an absent key, and `entries` yields
    what the node has.
    """

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The event loop in which to use the node."""

    @property
    def ready(self) -> bool:
        """Whether the engine runs and has caught up, the store works, and no stop has begun."""

    @property
    def stale_for(self) -> float:
        """Seconds since the node responded to this process; 0 while it does, or runs here.

        Reads still work, but may miss what peers have changed, or what has expired, since then.
        """

    @property
    def stale(self) -> str | None:
        """Why the latest result may be stale: a value of `Node.stale`, or `worker`; else None.

        Read it right after that result. It does not call the node.
        """

    @property
    def partial(self) -> bool:
        """Like `stale`: whether the latest listing omits damaged keys."""

    async def get(self, key: str) -> Entry | None:
        """Return the entry of this key, even a tombstone; None for a key never written."""

    async def get_many(self, keys: list[str]) -> list[Entry | None]:
        """Like `get`, for 1 to `STEP` keys. May return entries for only the first ones.

        It always reads the first key, and then as many as fit into one step.
        """

    def get_now(self, keys: list[str]) -> list[Entry | None]:
        """Like `get` for all these keys, for a caller in `loop` that cannot await. It may block.

        It does not wait for the node to catch up.
        """

    def peek(self, key: str) -> tuple[bool, Entry | None]:
        """Read a value in any thread, without the event loop.

        Returns whether the result is certain, and the entry if it has a value. If it is not
        certain, ask `get`.
        """

    def peek_many(self, keys: list[str]) -> dict[str, Entry] | None:
        """Like `peek`: the entries that have a value; None unless all keys are certain.

        It is all or nothing, because mixing its result with `get` could show only part of a batch.
        """

    def entries(self, prefix: str = "", after: str = "") -> AsyncIterator[list[Entry]]:
        """Yield the entries, tombstones included, whose keys have this prefix and follow `after`.

        They come in the order of their keys, 1 to `STEP` at a time. Other tasks run between two
        steps. Each entry is as it was at some time after this call, and a key that exists all the
        time comes exactly once.
        """

    async def members(self) -> list[MemberView]:
        """Return all other members, ordered by node id."""

    async def find_members(self, wanted: MemberFilter) -> list[MemberView]:
        """Return some of `members`, without the cost of the others."""

    async def absent(self) -> list[MemberView]:
        """Return the members that left gracefully and are off the lists, ordered by node id."""

    async def overview(self) -> Overview:
        """Return the present state of this node."""

    async def vitals(self) -> Vitals:
        """Return the present metrics of the runtime."""

    async def history(self, kind: str, before: int | None, limit: int | None) -> list[Record]:
        """See `gossip.runtime.history.History.page`."""

    async def write(
        self,
        key: str,
        value: bytes | None,
        only_if: Condition | None = None,
        lifetime: int | None = None,
        copies: Copies | None = None,
    ) -> Written[Entry]:
        """Write normalised JSON, or delete (None).

        Returns when the write is durable and on its way to peers. `lifetime`: milliseconds until it
        expires, if it does, or `gossip.core.events.KEEP_EXPIRY`. `copies`: the nodes that must have
        stored it by then; None for the default of the node.

        Raises `WriteRefused`, `WriteUnconfirmed`, or `WriteUnanswered` if the node stops before it
        knows the result.
        """

    async def batch(
        self, writes: list[KeyWrite], copies: Copies | None = None
    ) -> Written[list[Entry]]:
        """Like `write`, for different keys within `Limits`: all of them or none, in one commit.

        Returns the new entries in order. There is no entry for a delete with `skip_absent` whose
        key had no value, even if the delete wrote a tombstone.
        """

    async def merge(self, entries: list[Entry], copies: Copies | None = None) -> Written[int]:
        """Like `batch`, for entries that keep their versions. Returns how many were newer."""

    async def ask_for_links(self) -> None:
        """Ask the members for their links. Soon after, `members` returns them."""

    async def tag(self, name: str, value: str | None, lifetime: int | None) -> None:
        """Set a tag of this node for `lifetime` milliseconds, or remove it (None).

        When this returns, `overview` shows it, and it outlasts a takeover. Raises `WriteRefused`
        and `WriteUnanswered`.
        """

    async def forget(self, node_id: str) -> None:
        """Soon remove a member from the lists. Ignored while the node has a link to it."""

    async def watch(
        self, interest: ChangeFilter, after: str | None, reader: asyncio.AbstractEventLoop
    ) -> Watch:
        """Watch all changes from now on, or all after the change with the id `after`.

        If several writes of one key are committed together, only the last is reported. Reads see a
        change before it is reported. `reader` is the event loop in which the watch is iterated and
        closed. Raises `WatchRefused`.
        """

    @property
    def watch_counts(self) -> WatchCounts:
        """How many watchers there are, and how many were refused or dropped."""

    async def send(self, messages: list[Outgoing]) -> None:
        """Send messages within `Limits`, in order: all of them or none.

        Returns once the node has accepted them, and waits while it is congested. Raises
        `SendRefused`, or `WriteUnanswered` if the response of another process is lost.
        """

    async def listen(self, topics: Topics, reader: asyncio.AbstractEventLoop) -> Listener:
        """Listen to all messages from now on, also while the node catches up. See `watch`."""

    @property
    def listener_counts(self) -> WatchCounts:
        """Like `watch_counts`, for listeners."""


class OpenLink(Protocol):
    """The receiving half of a connection: the transport gives it what arrives on the socket."""

    def received(self, data: str | bytes) -> bool:
        """Hand over one complete message.

        False if too much of this link waits for the node: then await `room` before reading on.
        """

    async def room(self) -> None:
        """Return once there is room for more messages, or once they would be dropped anyway."""

    def closed(self, code: int | None) -> None:
        """Report that the socket closed; `code` is None without a close frame. The last call."""


class Hub(Protocol):
    """Where transports register open connections."""

    def opened(
        self,
        wire: Wire,
        *,
        dialed: str | None = None,
        remote_is_loopback: bool = False,
        tls: bool = False,
    ) -> OpenLink:
        """Register an open connection; the arguments are those of `LinkOpened`."""


class DialRefused(GossipError):
    """A dial led to no connection. `refused`: the host reported that nothing listens there."""

    def __init__(self, detail: str, *, refused: bool = False) -> None:
        super().__init__(detail)
        self.refused = refused


class Dialer(Protocol):
    """Opens connections."""

    async def __call__(self, dial: Dial, hub: Hub) -> None:
        """Connect, register the connection with the hub, and serve it until it closes.

        Raises `DialRefused` if there is no connection to register, and nothing after that.
        """


class FetchRefused(GossipError):
    """A fetch returned no body; the text says why, for the log."""


class Fetcher(Protocol):
    """Fetches from legacy nodes over HTTP."""

    async def __call__(self, fetch: Fetch) -> bytes:
        """Return the body of the response, no larger than `fetch.most`.

        Raises `FetchRefused`. May be cancelled at any time.
        """
