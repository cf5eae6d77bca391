"""Checks each response of a node against what the node must know.

The kinds of finding are:

    invented   A read returned a value that no client wrote.
    refused    A read returned a value whose write was rejected.
    lost       A read returned a value that a known write had replaced, or a key is missing
               without a reason.
    back       A value came back after a delete, or after the node had replaced it.
    early      A key is missing before its TTL has ended.
    late       A key is still present after its TTL has ended.
    lease      An "only if absent" write succeeded although the key had a value.
    missed     A delete reported "not found" although the key had a value.
    denied     A new node reported an existing key as missing, while it was ready or without
               marking the response as stale.
    unsure     A ready node that has all the data returned 503 for a key that isn't corrupt.
    quota      A node stores far more than its quota, or wrongly rejected a delete because of it.

A delete that reported "not found" counts as an acknowledged write, so returning an earlier value
afterwards is reported as `back`. The exception is a conditional delete, which must write nothing.

Once a restarted node is ready, it must know the writes that all of its peers knew, provided that
a bootstrap peer with all the data could respond, that the node was ready within `COMPARE_TIMEOUT`,
and that no node reports a quota problem.

Some limits are tolerated. After a crash, a node may have lost the entries that it received from
peers in about the last second (`slack`), or earlier if its disk writes were held up, until it
fetches them again. A new node needs to have only the keys that all of its possible sources had,
because the peer with the most keys may fail during the download.
"""

from collections import defaultdict
from functools import reduce
from math import inf

from gossip.core.health import Problem
from gossip.core.replication.catch_up import COMPARE_TIMEOUT
from gossip.sim.history import (
    FaultKind,
    HealthChecked,
    InjectedFault,
    Observation,
    ProcessStarted,
    Read,
    WatchNotified,
    WriteCompleted,
    WriteInvoked,
)
from gossip.sim.judge.checker_state import CheckerState, is_complete
from gossip.sim.judge.faults import DOWN, EXIT_TIMEOUT
from gossip.sim.judge.writes import Knowledge, TrackedWrite

_OTHERS_WAIT = 60.0
"""Extra seconds that a node waits before it deletes an expired entry that another node wrote.

This gives the writer time to publish the tombstone first.
"""
_TICKS = 3.0
"""Seconds that a node is allowed for noticing an expired entry and telling its peers."""
_REPAIR = 30.0
"""Seconds within which anti-entropy must deliver an entry whose push was lost."""
_OF_PEERS = 1.5
"""A node accepts entries from peers until its data reaches this multiple of its quota."""


class ReadChecker:
    """Checks the responses to reads and conditional writes.

    It also records which writes each node has seen, so that a later response with an older value is
    reported as a violation.
    """

    def __init__(self, state: CheckerState, found_after: float) -> None:
        self._state = state
        self._found_after = found_after
        self._faults = state.faults
        self._settled: dict[str, dict[str, bytes | None]] = {}
        """Caches the last read result that was checked, by node and key.

        The same result is skipped until the node sees another write to the key, becomes ready or
        restarts. Values with a TTL aren't cached, because they must eventually expire.
        """
        self._since: dict[tuple[str, TrackedWrite], float] = {}
        """For each node and write, the time at which the node started returning that write."""
        self._new = set(state.faults.nodes)
        """The new nodes. A node is new from its first start, or a disk wipe, until it is ready."""
        self._restarted: set[str] = set()
        """The nodes that were ready before they restarted, and haven't become ready again yet."""
        self._began: dict[str, ProcessStarted] = {}
        """The record of each node's first start. Wiping the node's disk removes the record."""
        self._claims: dict[WriteInvoked, Knowledge] = {}
        """For each pending "only if absent" write, the writes to its key that the node has seen.

        If the node accepts the request, the checker uses these to verify that the key was absent.
        """
        self._deletes: dict[WriteInvoked, Knowledge] = {}
        """For each pending delete, the earlier writes to its key that the receiving node had seen.

        If the node replies "not found", the checker uses these writes to verify that reply.
        """
        self._batches: dict[int | None, list[TrackedWrite]] = defaultdict(list)

    def take(self, record: Observation) -> None:
        """Process the next record of the client history, and check any response in it."""
        node = record.node
        match record:
            case Read():
                self._read(record)
            case WatchNotified(key=key, value=bytes(value)):
                if (write := self._written(node, key, value)) is not None:
                    self._learn(node, write)
            case HealthChecked() if node in self._new and record.ready:
                for key in list(self._state.writes):
                    memory = self._state.memories[node][key]
                    owed = self._owed(node, key)
                    memory.inherited = bool(owed.known) and not memory.now.known
                    memory.gain(record.at, owed, durable=True)
                self._new.discard(node)
                self._settled[node] = {}
            case HealthChecked() if node in self._restarted and record.ready:
                self._on_compared(node)
            case WriteInvoked():
                self._on_invoked(record)
            case WriteCompleted():
                self._on_completed(record)
            case ProcessStarted():
                self._settled[node] = {}
                self._began.setdefault(node, record)
                if node not in self._new:
                    self._restarted.add(node)
            case InjectedFault(kind=FaultKind.WIPED):
                self._new.add(node)
                self._restarted.discard(node)
                self._began.pop(node, None)

    def finish(self) -> None:
        """Check that the surviving writes have replicated by the end of the run.

        Collect the writes that any running node has seen, and check each node's final reads against
        all of them.
        """
        state, nodes = self._state, self._state.running
        for key, writes in state.writes.items():
            knowledge = reduce(
                Knowledge.plus, (state.memories[node][key].now for node in nodes), Knowledge()
            )
            for node in nodes:
                if (value := state.values[node].get(key, b"")) is None:
                    self._absent(node, key, knowledge, self._ahead(node))
                elif (write := writes.by_value.get(value)) is not None:
                    self._present(node, write, knowledge._replace(replaced=0))

    def _ahead(self, node: str) -> float:
        return self._faults.ahead(node, self._state.now - self._state.slack, self._state.now)[1]

    def _learn(self, node: str, write: TrackedWrite, *, durable: bool = False) -> None:
        """Record that the node has seen this write.

        Batches are atomic. So if the client sent the write to this node as part of a batch, the
        node must have the rest of the batch too.
        """
        state, invoked = self._state, write.invoked
        for each in self._batches.get(invoked.batch, [write]) if node == invoked.node else [write]:
            key = each.invoked.key
            if each is write or not (each.refused or state.may_have_lost(node, key, invoked.at)):
                memory = state.memories[node][key]
                memory.gain(state.now, each.knowledge, durable=durable)
                memory.damaged = memory.inherited = False
                each.made_by = min(each.made_by, state.now)
                self._settled[node].pop(key, None)

    # Reads

    def _read(self, read: Read) -> None:
        state, node, settled = self._state, read.node, self._settled[read.node]
        ahead = self._ahead(node)
        for key, value in read.values.items():
            if settled.get(key, b"") == value:
                continue
            settled.pop(key, None)
            if value is None:
                self._read_absent(read, key, ahead)
                if not ahead and node not in self._new:
                    settled[key] = None
            elif (write := self._written(node, key, value)) is not None:
                self._read_present(node, write)
                if write.invoked.ttl is None:
                    settled[key] = value
        health = state.health.get(node)
        if health and is_complete(health) and health.at == read.at:
            for key in read.unsure:
                if not any(each.key == key for each in self._damages(node)):
                    state.find("unsure", node, key, "the node is ready, but a read failed with 503")
        if (size := sum(map(len, filter(None, read.values.values())))) > _OF_PEERS * state.quota:
            state.find("quota", node, "", f"{size} stored bytes exceed the quota of {state.quota}")

    def _damages(self, node: str) -> list[InjectedFault]:
        return self._faults.during(node, -inf, self._state.now, FaultKind.DAMAGED)

    def _written(self, node: str, key: str, value: bytes) -> TrackedWrite | None:
        write = self._state.writes[key].by_value.get(value)
        if write is None:
            self._state.find("invented", node, key, f"no client wrote {value!r:.40}")
        elif write.refused:
            self._state.find("refused", node, key, f"a read returned the rejected write {write}")
        return None if write is None or write.refused else write

    def _read_present(self, node: str, write: TrackedWrite) -> None:
        state = self._state
        memory = state.memories[node][write.invoked.key]
        self._present(node, write, memory.now)
        if memory.shown is not write:
            if memory.shown is not None:
                memory.gain(state.now, Knowledge(replaced=memory.shown.bit))
            self._since[node, write] = state.now
            self._learn(node, write)
            memory.shown = write
        if write.invoked.ttl is not None and self._overdue(node, write, write.invoked.ttl):
            state.find("late", node, write.invoked.key, f"a read returned {write} after it expired")

    def _read_absent(self, read: Read, key: str, ahead: float) -> None:
        state, node = self._state, read.node
        memory = state.memories[node][key]
        causes = self._absent(node, key, memory.now, ahead)
        if node in self._new and read.stale is None:
            self._absent(node, key, self._owed(node, key), ahead, "denied")
        if memory.shown is not None and causes and memory.shown not in causes:
            memory.gain(state.now, Knowledge(replaced=memory.shown.bit))
        if memory.now.known and len(causes) == 1 and causes[0].invoked.value is None:
            self._learn(node, causes[0])
        memory.shown, memory.damaged = None, False

    def _present(self, node: str, write: TrackedWrite, knowledge: Knowledge) -> None:
        state, key = self._state, write.invoked.key
        if write.bit & knowledge.followed:
            known = state.writes[key].among(knowledge.known)
            later = [each for each in known if each.follows & write.bit]
            kind = "back" if later and later[-1].invoked.value is None else "lost"
            what = later[-1] if later else "a write that its cluster had"
            state.find(kind, node, key, f"a read returned {write}, which was followed by {what}")
        elif write.bit & knowledge.replaced:
            state.find("back", node, key, f"a read returned {write} after it was replaced")

    def _absent(
        self, node: str, key: str, knowledge: Knowledge, ahead: float, kind: str = ""
    ) -> list[TrackedWrite]:
        """Return the deletes and expired writes that could explain why the key is missing.

        If there are none, and the node should have had the key, record a violation.
        """
        state, writes = self._state, self._state.writes[key]
        causes = writes.gone(knowledge.followed, state.now + state.slack, ahead)
        if causes:
            return causes
        if knowledge.known:
            due = list(writes.among(knowledge.known & ~knowledge.followed))
            if state.memories[node][key].inherited:
                kind = "denied"
            kind = kind or ("early" if due and due[-1].invoked.ttl is not None else "lost")
            state.find(kind, node, key, f"the key is missing despite {', '.join(map(str, due))}")
        elif state.memories[node][key].damaged:
            state.find("denied", node, key, "a corrupt key was reported as missing")
        return []

    def _overdue(self, node: str, write: TrackedWrite, ttl: float) -> bool:
        """Return whether the node should have stopped returning this write because of its TTL.

        Normally an entry expires by the node's wall clock. Even if that clock is wrong, timers must
        remove the entry: the node that wrote it waits for the TTL, and other nodes wait a minute
        longer.
        """
        faults, now, origin = self._faults, self._state.now - self._state.slack, write.invoked.node
        end = write.made_by + ttl
        if now + min(0.0, faults.ahead(node, now, self._state.now)[0]) >= end + write.fast:
            return True
        if now < end + _TICKS:
            return False
        # When an entry expires, the node that wrote it publishes a tombstone. `node` must then stop
        # returning the value, unless `node` has since forgotten the delete by discarding both the
        # tombstone and its hash.
        kept = self._state.memories[node][write.invoked.key].evicted_at < end
        ran = write.acknowledged < inf and faults.runs(origin, write.invoked.at, end + _TICKS)
        if kept and ran:
            reached = now >= end + _REPAIR or not faults.cuts(origin, node, write.invoked.at, now)
            if origin == node or (reached and faults.linked(origin, node, end, now)):
                return faults.runs(node, end, self._state.now)
        # Fall back to this node's own expiry timer, which starts again when the node restarts.
        end = max(self._since[node, write], self._state.running[node].at) + ttl + _OTHERS_WAIT
        return now >= end + _TICKS and faults.runs(node, now - _TICKS, self._state.now)

    # Writes

    def _on_invoked(self, invoked: WriteInvoked) -> None:
        if invoked.if_absent:
            self._claims[invoked] = self._state.memories[invoked.node][invoked.key].now
        if invoked.value is None:
            self._deletes[invoked] = self._state.memories[invoked.node][invoked.key].now
        if invoked.batch is not None:
            self._batches[invoked.batch].append(self._state.write_of[invoked])

    def _on_completed(self, completed: WriteCompleted) -> None:
        state, node, invoked = self._state, completed.node, completed.write
        write, knowledge = state.write_of[invoked], self._claims.pop(invoked, None)
        before_delete = self._deletes.pop(invoked, Knowledge())
        if completed.refused is not None:
            if completed.refused == "quota":
                self._check_quota_refusal(write)
            return
        if knowledge is not None:
            span = node, invoked.at, completed.at
            ahead = min(self._faults.ahead(*span)[1], self._faults.most_ahead(*span)[1])
            others = Knowledge(followed=write.bit)
            self._absent(node, invoked.key, knowledge.plus(others), ahead, "lease")
            if node in self._new and invoked.stale is None:
                owed = self._owed(node, invoked.key)
                self._absent(node, invoked.key, owed.plus(others), ahead, "denied")
            for rival, known in self._claims.items():
                if (rival.node, rival.key) == (node, invoked.key):
                    self._claims[rival] = known.plus(write.knowledge)
        if completed.not_found:
            self._check_not_found(write, before_delete)
        if write.refused:
            return
        self._learn(node, write, durable=True)
        for member in completed.members if completed.confirmed else ():
            if not state.may_have_lost(member, invoked.key, invoked.at):
                self._learn(member, write, durable=True)

    def _check_quota_refusal(self, write: TrackedWrite) -> None:
        """Report a violation if the node wrongly rejected a batch of deletes as over quota.

        Deleting keys that the node has must not fail because of the quota. Deleting a missing key
        needs room for a new tombstone, so the node may reject that.
        """
        state, node = self._state, write.invoked.node
        batch = [each.invoked for each in self._batches.get(write.invoked.batch, [write])]
        if any(each.value is not None for each in batch):
            return
        if all(state.values[node].get(each.key) is not None for each in batch):
            state.find("quota", node, write.invoked.key, "the quota caused a delete to be rejected")

    def _check_not_found(self, delete: TrackedWrite, knowledge: Knowledge) -> None:
        """Check that the key really could be missing when a delete returned "not found".

        Another delete or an expiry may explain the missing key, but this delete doesn't count.
        """
        node, key = delete.invoked.node, delete.invoked.key
        ahead = self._faults.ahead(node, delete.invoked.at, self._state.now)[1]
        self._absent(node, key, knowledge.plus(Knowledge(followed=delete.bit)), ahead, "missed")

    # New and restarted nodes

    def _on_compared(self, node: str) -> None:
        """Record which writes a restarted node must have, now that it reports being ready.

        The node must have the writes that all its peers had when it started. This isn't required if
        the startup sync may have timed out, or if no bootstrap peer could supply all the data.
        """
        state, faults, started = self._state, self._faults, self._state.running[node]
        self._restarted.remove(node)
        responded = any(
            (health := state.health.get(seed))
            and is_complete(health)
            and faults.runs(node, started.at, state.now)
            and faults.accepts(seed, node, started.at, state.now)
            for seed in started.seeds
        )
        if responded and state.now < started.at + COMPARE_TIMEOUT:
            peers = [peer for peer in faults.nodes if peer != node]
            for key in list(state.writes):
                offered = self._offered(node, key, peers, started.at)
                state.memories[node][key].gain(state.now, offered)
            self._settled[node] = {}

    def _owed(self, node: str, key: str) -> Knowledge:
        """Return the writes to this key that a new node must receive in its initial sync.

        The checker doesn't know which peer the node downloaded from, so it requires only the writes
        that every candidate peer had. Nothing is required if the node was allowed to bootstrap a
        new cluster.
        """
        if self._may_bootstrap(node):
            return Knowledge()
        peers = [peer for peer in self._faults.nodes if peer not in self._new]
        return self._offered(node, key, peers, self._began[node].at)

    def _offered(self, node: str, key: str, peers: list[str], began: float) -> Knowledge:
        """Return the writes to this key that the node must get, whichever peer it syncs with.

        These are the writes that the peers had in common at the time `began`. Nothing is required
        if the node, or a peer that it could sync with, reports a quota problem.
        """
        state = self._state
        sources = [
            peer
            for peer in peers
            if not any(
                fault.at < began - EXIT_TIMEOUT and fault.until > state.now
                for fault in self._faults.during(peer, began, state.now, *DOWN)
            )
        ] or peers
        if any(state.says(peer, Problem.QUOTA) for peer in (*sources, node)):
            return Knowledge()
        offered = reduce(Knowledge.shared, (state.offers(peer, key, began) for peer in sources))
        evicted = state.memories[node][key].evicted_at >= began
        return Knowledge(old=offered.old) if evicted else offered

    def _may_bootstrap(self, node: str) -> bool:
        """Return whether a new node was allowed to bootstrap a new cluster.

        That is allowed if none of its bootstrap peers has the cluster's data. It is also allowed
        after `found_after` seconds, if faults may have kept the node from reaching those peers.
        """
        state, faults, started = self._state, self._faults, self._began[node]
        seeds = [seed for seed in started.seeds if seed not in self._new]
        if state.now + state.slack < started.at + self._found_after:
            return not seeds
        span = started.at, state.now
        reached = (
            faults.runs(seed, *span) and not faults.cuts(node, seed, *span) for seed in seeds
        )
        return not any(reached) or bool(faults.during("", *span, FaultKind.LOSS))
