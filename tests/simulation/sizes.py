"""Measures clusters of several sizes, on networks with and without loss.

The measurements cover startup, idle traffic, replication and failure detection. Each combination of
size and loss rate is a *case*, which the seed selects. The smaller clusters come first, so that the
first few seeds take only minutes.
"""

import statistics
import time
from collections.abc import Iterator, Sequence

from gossip.sim.conditions import Conditions
from gossip.sim.study import Study, StudyPlan, study
from tests.benchmarks.load import percentile
from tests.support.proofs import proof

SIZES = 10, 100, 1_000
LOSSES = 0.0, 0.05, 0.2
LARGEST = (3_000, 0.0), (4_000, 0.0), (3_000, 0.05), (3_000, 0.2)
CASES = *((nodes, loss) for nodes in SIZES for loss in LOSSES), *LARGEST
USUAL = len(SIZES) * len(LOSSES)
"""The number of cases that run by default: the largest clusters take hours."""
LATENCY = 0.05
RESEND = 0.2
"""Seconds until TCP retransmits a lost packet. This is the minimum on Linux."""
WRITES = 100
KEPT = "nothing lost or missed, nobody removed"
"""The outcome of a run without errors. It doesn't imply that the measured times are good."""


class Run(proof.Run, frozen=True, kw_only=True):
    """The result of one case. Times are seconds of virtual time."""

    nodes: int
    loss: float
    formed: float | None = None
    """The time from the last node's start until all member lists were complete."""
    settled: float | None = None
    """The time from the cluster's formation until its traffic stopped falling. This is None in
    older results, which didn't measure it.
    """
    links_most: int = 0
    write_p50: float | None = None
    """The median time until a write reached all nodes."""
    write_p99: float | None = None
    hops_most: int = 0
    copies: float = 0.0
    frames: float = 0.0
    """Frames that an idle node sends per second."""
    bytes: float = 0.0
    """Bytes that an idle node sends per second, including TCP/IP and WebSocket headers."""
    killed_p50: float | None = None
    """The median time until a node no longer lists a killed process as active."""
    killed_p99: float | None = None
    dark_p50: float | None = None
    """Like `killed_p50`, for a host that loses power and so doesn't even send a TCP reset."""
    dark_p99: float | None = None
    dark_most: float | None = None
    suspected: int = 0
    """The number of times that any node suspected a member that was running."""
    removed: int = 0
    peak_mb: float | None = None
    """The peak memory of the process that simulated all nodes."""


def plan(seed: int) -> StudyPlan:
    """Return the study plan for a case, with default settings. Cases are numbered from 1."""
    nodes, loss = CASES[seed - 1]
    conditions = Conditions(latency=LATENCY, jitter=0.0, loss=loss, resend=RESEND)
    return StudyPlan(nodes=nodes, seed=seed, conditions=conditions, writes=WRITES)


def prove(seed: int, at: str) -> Run:
    """Run one case."""
    return measure(plan(seed), at)


def measure(planned: StudyPlan, at: str) -> Run:
    """Carry out a plan, and return the figures that the tables of the documentation show."""
    begun = time.monotonic()
    result = study(planned, lambda line: print(f"  {planned.nodes} nodes: {line}", flush=True))
    everywhere = [taken for taken in result.everywhere if taken is not None]
    return Run(
        revision=at,
        seed=planned.seed,
        outcome=", ".join(_wrong(result)) or KEPT,
        seconds=round(time.monotonic() - begun, 1),
        nodes=planned.nodes,
        loss=planned.conditions.loss,
        formed=_rounded(result.formed),
        settled=_rounded(result.settled),
        links_most=max(result.links),
        write_p50=_part(everywhere, 0.5),
        write_p99=_part(everywhere, 0.99),
        hops_most=max(result.hops, default=0),
        copies=round(result.copies, 2),
        frames=round(result.frames, 2),
        bytes=round(result.bytes, 1),
        killed_p50=_part(result.noticed, 0.5),
        killed_p99=_part(result.noticed, 0.99),
        dark_p50=_part(result.hosts_noticed, 0.5),
        dark_p99=_part(result.hosts_noticed, 0.99),
        dark_most=_part(result.hosts_noticed, 1.0),
        suspected=result.suspected,
        removed=result.removed,
        peak_mb=proof.peak_mb(),
    )


def _wrong(result: Study) -> Iterator[str]:
    """Yield a description of each error that is unacceptable at any cluster size."""
    if result.formed is None:
        yield "not formed"
    if lost := result.everywhere.count(None):
        yield f"{lost} writes not everywhere"
    if missed := result.missed + result.hosts_missed:
        yield f"{missed} ends not noticed"
    if result.removed:
        yield f"{result.removed} removals"


def _part(times: Sequence[float], part: float) -> float | None:
    if not times:
        return None
    return _rounded(statistics.median(times) if part == 0.5 else percentile(times, part))


def _rounded(seconds: float | None) -> float | None:
    return None if seconds is None else round(seconds, 3)
