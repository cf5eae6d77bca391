"""The membership checker, which finds errors in notices, member lists and health reasons.

A node emits a notice for every change of a member's status. The checker follows these notices, so
it needs the member lists themselves only a few times in a run. The kinds of finding are:

    suspected   A node suspected or removed a member, although both were running and could
                reach each other.
    unlisted    30 seconds after the last fault, a node doesn't list a running member as active.
    named       30 seconds after the last fault, a health reason still mentions a running node.
    ghost       A node lists a member as active that has been down or cut off for 30 seconds.
    unisolated  A node that has been cut off from all others for 15 seconds still lists an
                active member.
    refused     A node rejected another, although all nodes have the same cluster key.
    untold      A node's list of active members differs from what its notices have reported.

A fault justifies a suspicion only between the nodes that it affects, and only until 30 seconds
after its end. Packet loss justifies every suspicion. If a node is short of CPU time, others may
suspect it, but it may not suspect them.

A node knows some members only through other nodes. If all of those nodes fail, it must suspect such
a member within a minute, or within 90 seconds if the member is behind NAT. If they return within
about 15 seconds, as they do after a restart, the member stays active. One case takes much longer. A
member behind NAT needs up to five seconds after its start to name a witness, which is the peer that
others rely on for its status. If the member fails before then, together with all of its peers, it
can stay active for half an hour.

These times apply to the default settings. `Deadlines` derives them from the nodes' configuration.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from math import inf
from typing import NamedTuple, Self

from gossip.core.machine.config import Config
from gossip.core.machine.effects import Notice, NoticeKind
from gossip.core.members.addresses import host_and_port
from gossip.sim.history import ClientHistory, FaultKind, InjectedFault
from gossip.sim.judge.agreement import detection_delay, repair_delay
from gossip.sim.judge.checker_state import Finding

_ACTIVE = (NoticeKind.PEER_JOINED, NoticeKind.PEER_REFUTED)
_SILENT = (NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED)
_DOWN = (FaultKind.KILLED, FaultKind.STOPPED, FaultKind.STALLED)
_DELAYS = (FaultKind.LOSS, FaultKind.STARVED)
_WORD = re.compile(r"[^\s,()]*[^\s,():.]")


class Deadlines(NamedTuple):
    """The times, in seconds, within which member lists must become correct.

    The default values apply to nodes with default settings.
    """

    recovery: float = 30.0
    """From the end of a fault until every node lists all running members as active."""
    detection: float = 30.0
    """From the failure of a member until no node lists it as active."""
    isolation: float = 15.0
    """Until a node notices that it is isolated. Two connection attempts time out in ten seconds."""
    distant: float = 60.0
    """Until a node suspects a member that it knew only through nodes that have all failed."""
    distant_behind_nat: float = 90.0
    """Like `distant`, for a member behind NAT. This is longer because the peer that vouches for the
    member (its witness) must be suspected first.
    """

    @classmethod
    def for_cluster(cls, configs: Collection[Config]) -> Self:
        """Return the deadlines for a cluster whose nodes have these configurations."""
        default = cls()
        repair, detection = max(map(repair_delay, configs)), max(map(detection_delay, configs))
        return cls(
            recovery=default.recovery + repair,
            detection=default.detection + detection,
            isolation=default.isolation + detection,
            distant=default.distant + 2 * detection,
            distant_behind_nat=default.distant_behind_nat + 3 * detection,
        )


class MemberReport(NamedTuple):
    """A snapshot of one running node's active members and health reasons."""

    host: str
    node_id: str
    url: str | None
    active: Collection[str]
    """The ids of the members that it lists as active."""
    reasons: tuple[str, ...] = ()


class MemberJudge:
    """Checks every notice as it occurs, and occasional snapshots of the member lists."""

    def __init__(self, history: ClientHistory, deadlines: Deadlines) -> None:
        """The checker reads the faults from `history`, including those that are added later."""
        self.findings: dict[str, Finding] = {}
        """The first finding of each kind."""
        self.false_suspicions = 0
        self.hop_limit_too_low = False
        """True if `GOSSIP_MAX_TTL` is lower than the distance between two members. A refutation
        then has to wait for a round, so false suspicions are counted but aren't findings."""
        self._deadlines = deadlines
        self._records = history.records
        self._read = 0
        self._faults = defaultdict[str, list[InjectedFault]](list)
        """The faults of each host. Network faults are stored under the empty string."""
        self._hosts: dict[str, str] = {}
        """The host of each node id. A node that was replaced has none."""
        self._told: dict[str, set[str]] = {}
        """For each host, the IDs of the members that are active according to its notices."""

    def started(self, host: str, node_id: str) -> None:
        """Note that a process is about to start on this host, with this id."""
        self._hosts = {each: at for each, at in self._hosts.items() if at != host}
        self._hosts[node_id] = host
        self._told[host] = set()

    def noticed(self, at: float, host: str, notice: Notice) -> None:
        """Check one notice from the node on this host."""
        if notice.kind is NoticeKind.NOT_ADMITTED:
            self._find("refused", at, host, notice.subject, notice.detail)
        elif notice.kind in _ACTIVE:
            self._told[host].add(notice.subject)
        elif notice.kind in _SILENT or notice.kind is NoticeKind.PEER_LEFT:
            self._told[host].discard(notice.subject)
        other = self._hosts.get(notice.subject)
        if notice.kind not in _SILENT or other is None:
            return
        recovery = self._deadlines.recovery
        if not any(fault.until + recovery >= at for fault in self._between(host, other)):
            self.false_suspicions += 1
            if not self.hop_limit_too_low:
                self._find("suspected", at, host, notice.subject, f"{notice.kind}, {notice.detail}")

    def reported(self, at: float, reports: Collection[MemberReport]) -> None:
        """Check the reports of all nodes that are running and not paused at the time `at`."""
        faults = [fault for each in self._all_faults().values() for fault in each]
        detection, isolation = self._deadlines.detection, self._deadlines.isolation
        calm = all(_end_of(fault) + self._deadlines.recovery <= at for fault in faults)
        names = {
            name
            for each in reports
            for name in (each.node_id, each.url, host_and_port(each.url or ""))
        }
        for report in reports:
            host, active = report.host, set(report.active)
            self._first("untold", at, host, active ^ self._told[host])
            gone = (each for each in active if self._apart_since(at, host, each) + detection <= at)
            self._first("ghost", at, host, gone)
            others = [each.node_id for each in reports if each is not report]
            if all(self._apart_since(at, host, each) + isolation <= at for each in others):
                self._first("unisolated", at, host, active if others else ())
            if calm:
                self._first("unlisted", at, host, set(others) - active)
                for reason in report.reasons:
                    self._first("named", at, host, names & set(_WORD.findall(reason)), reason)

    def _all_faults(self) -> dict[str, list[InjectedFault]]:
        for record in self._records[self._read :]:
            if isinstance(record, InjectedFault):
                self._faults[record.node].append(record)
        self._read = len(self._records)
        return self._faults

    def _between(self, host: str, other: str) -> Iterator[InjectedFault]:
        """The faults so far that may have kept these two hosts from hearing each other."""
        faults = self._all_faults()
        yield from (fault for fault in (*faults[host], *faults[other]) if fault.kind in _DOWN)
        yield from (fault for fault in faults[other] if fault.kind is FaultKind.STARVED)
        for fault in faults[""]:
            if fault.kind is FaultKind.LOSS or (fault.sides and _separates(fault, host, other)):
                yield fault

    def _apart_since(self, at: float, host: str, node_id: str) -> float:
        """Return the time since which the host has been unable to reach this node, or `inf`."""
        if (other := self._hosts.get(node_id)) is None:
            return -inf
        faults = (fault for fault in self._between(host, other) if fault.kind not in _DELAYS)
        return min((fault.at for fault in faults if fault.until > at), default=inf)

    def _first(
        self, kind: str, at: float, host: str, members: Iterable[str | None], text: str = ""
    ) -> None:
        if found := sorted(filter(None, members)):
            self._find(kind, at, host, found[0], text or f"{len(found)} such members")

    def _find(self, kind: str, at: float, host: str, member: str, text: str) -> None:
        self.findings.setdefault(kind, Finding(kind, at, host, member, text))


def _separates(cut: InjectedFault, host: str, other: str) -> bool:
    here, there = cut.sides
    return (host in here and other in there) or (host in there and other in here)


def _end_of(fault: InjectedFault) -> float:
    """Return when a fault stops disturbing the other nodes.

    If a node goes down for good, that is the moment of its failure.
    """
    gone = fault.until == inf and fault.kind in (FaultKind.KILLED, FaultKind.STOPPED)
    return fault.at if gone else fault.until
