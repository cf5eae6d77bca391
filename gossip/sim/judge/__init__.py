"""The consistency checker, which finds violated guarantees in a `ClientHistory`.

It works from the values that clients saw, and never looks at entry versions. Start reading at
`judge` below, and then read `writes`.

The checker orders the writes to each key. A write *follows* every write that its node had already
returned or acknowledged, and every write that those follow. If the clocks are correct, it also
follows every write that any node acknowledged more than about a second earlier.

A node *knows* a write once it has returned or acknowledged that write. From then on, the node must
not return any write that the known one follows. It may report the key as missing only if a delete
or an expiry explains that. At the end, every node must respond as if it knew every write that any
running node knows.

The modules on the left track this knowledge. Those on the right check it, and report the kinds of
`Finding` that are listed next to them:

    faults ──▶ writes ──▶ memory ──▶ reads       lost, back, early, late, denied, …
                                     watchers    unheard, twice
                                     copies      dropped, copies
                                     agreement   apart, healthy, unmarked, unready, hasty
                                     old_keys    silent

The checker tolerates an anomaly only if an injected fault or a lack of room explains it. Each such
anomaly is a known limit, which is described next to the check that tolerates it. The limits that
can lose a write or bring back a deleted key are also in `docs/reference/guarantees.md`. A node may
forget a delete that it has stored only if its disk is lost, damaged or restored from a backup, or
if it evicts the hash of the tombstone.

To tolerate another anomaly, also add a case to `tests/simulation/test_consistency_checker.py`. To
add a kind of fault, add it to `FaultKind` in `gossip.sim.history`, and use it in
`tests/simulation/troubles.py`. The time limits for recovering from a fault are explained in
`agreement`, and for members in `Deadlines` in `tests/simulation/member_judge.py`.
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
    """Return the violations in a history: the first of each kind for each key.

    The history must end with reads of all keys on all running nodes, after the faults and the
    writes have ended and the nodes have had time to converge.

    `found_after` and `quota` are the nodes' settings `found_after` and `max_state_bytes`. Pass
    `inf` as `found_after` if the nodes leave it at its default, and so keep waiting. `slack`
    is the tolerance, in seconds, for comparing times. It is needed because nodes treat clocks that
    are within a second of each other as equal.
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
