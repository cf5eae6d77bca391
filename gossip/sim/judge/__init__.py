"""The consistency checker: finds broken promises in a `ClientHistory`, without reading a version.

Theory of operation. A write *follows* all that its node had shown or acknowledged of the key, and
all that those follow. With right clocks it also follows every write that was acknowledged a while
before, at any node. A node that knows a write never again shows one that it follows, and calls the
key absent only if a delete or an elapsed ttl explains that. At the end, every node must answer as
if it knew all that any running node knows.

    faults ──▶ writes ──▶ memory ──▶ reads       lost, back, early, late, denied, …
                                     watchers    unheard, twice
                                     copies      dropped, copies
                                     agreement   apart, healthy, unmarked, unready
                                     old_keys    silent

The checker tolerates an anomaly only if an injected fault explains it. Each such anomaly is a known
limit, which is described next to the check that tolerates it. The limits that can lose a write or
bring back a deleted key are also in `docs/reference/guarantees.md`. A node may forget a delete only
when it loses its disk, or when it evicts the hash of the tombstone.
"""

from gossip.sim.history import ClientHistory
from gossip.sim.judge.agreement import AgreementChecker
from gossip.sim.judge.checker_state import CheckerState, Finding
from gossip.sim.judge.copies import CopyChecker
from gossip.sim.judge.old_keys import OldKeyChecker
from gossip.sim.judge.reads import ReadChecker
from gossip.sim.judge.watchers import WatchChecker

__all__ = ["Finding", "judge"]


def judge(
    history: ClientHistory,
    *,
    found_after: float = 60.0,
    quota: int = 2**31,
    slack: float = 1.1,
) -> list[Finding]:
    """Return the broken promises: the first of each kind for each key.

    The history must end with reads of all keys at all running nodes, after the faults and the
    writes have ended and the nodes have had time to agree. `found_after` and `quota` are the
    settings `found_after` and `max_state_bytes`. `slack`: seconds by which times may be inexact;
    nodes take clocks within a second for equal.
    """
    state = CheckerState(history, quota=quota, slack=slack)
    reads, copies = ReadChecker(state, found_after), CopyChecker(state)
    agreement, old_keys = AgreementChecker(state), OldKeyChecker(state)
    parts = (state, reads, WatchChecker(state), copies, agreement, old_keys)
    for record in history.records:
        for part in parts:
            part.take(record)
    reads.finish()
    copies.finish()
    agreement.finish()
    old_keys.finish()
    return list(state.findings.values())
