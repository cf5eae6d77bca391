"""The soak test: eight real nodes accept writes during faults, then must recover and converge."""

import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

import msgspec

from gossip.sim.history import (
    FaultKind,
    InjectedFault,
    ProcessStarted,
    Read,
    WriteCompleted,
    WriteInvoked,
)
from gossip.sim.judge import judge
from tests.benchmarks.load import percentile
from tests.proofs.soak.clients import LEASES, SoakClient
from tests.proofs.soak.logs import complaints
from tests.proofs.soak.nodes import Condition, SoakNode
from tests.proofs.soak.plan import SPARED, UNSTEADY, disorders, mishaps
from tests.proofs.soak.recorder import Recorder
from tests.proofs.soak.torment import Torment
from tests.proofs.soak.watch import Watch, leaks, slope
from tests.support.network.network_fault_proxy import Network
from tests.support.network.ports import free_ports
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import Launch
from tests.support.waiting import eventually

NODES = 8
UNDER_DAPHNE = 0
"""Index of the node that runs under Daphne. The others run under `rungossip`.

This is one of the two `SPARED` nodes, so that both servers are checked for memory leaks.
"""
WRITERS = (0, 1, 2, 3, 4, 5)
HEALS_WITHIN = 60.0
"""Seconds allowed after the last fault for all nodes to list each other and hold the same data.

This is twice the recovery time after a 30-second partition, because nodes may also be restarting.
"""
SLACK = 3.0
"""Tolerance, in seconds, for the times in the history.

A busy machine and libfaketime's cache both make those times inexact.
"""
LAG_MS = 50.0
"""Limit on the 99th percentile of response times in milliseconds, excluding waits for a CPU."""
CLOSES_WITHIN = 60.0
"""Seconds allowed for a node's number of open file descriptors to return to its initial level.

This is long enough for the node to close connections whose other end has gone silent.
"""
DESCRIPTORS = 2
"""How many extra file descriptors a node may have open at the end, such as for an HTTP request."""

Log = Callable[[str], None]


class Report(msgspec.Struct, kw_only=True):
    """The result of a soak test."""

    seed: int
    seconds: float
    outcome: str = "passed"
    failures: list[str] = []
    faults: dict[str, int] = {}
    acknowledged: int = 0
    """The number of acknowledged writes."""
    refused: int = 0
    unanswered: int = 0
    reads: int = 0
    keys: int = 0
    healed_seconds: float = 0.0
    answers: int = 0
    """The number of `GET /gossip/health` requests whose response time was measured."""
    answer_ms: dict[str, float] = {}
    """Median, 99th percentile and maximum of the response times."""
    lag_ms: dict[str, float] = {}
    """Like `answer_ms`, but without the time that the node or the test spent waiting for a CPU."""
    slopes: list[float] = []
    """Memory growth of each `SPARED` node in the second half of the run, in bytes per second."""
    heaviest_mb: list[float] = []
    """The peak memory of each node."""
    descriptors: dict[str, list[int]] = {}
    """Open descriptors of each node, before and after the faults."""


class Soak:
    """One run of the soak test, which injects faults for `seconds` and then checks the cluster."""

    def __init__(
        self, directory: Path, *, seed: int, seconds: float, log: Log, lag_ms: float = LAG_MS
    ) -> None:
        self._lag_ms = lag_ms
        self.report = Report(seed=seed, seconds=seconds)
        self._log = log
        ports = free_ports(2 * NODES)
        self._public, own = ports[:NODES], ports[NODES:]
        self._recorder = Recorder()
        self._stop = threading.Event()
        self._nodes = [
            SoakNode(index, port, directory, self._launch(index)) for index, port in enumerate(own)
        ]
        self._cluster = Cluster.of(self._nodes)
        self._clients = [
            SoakClient(node, self._recorder, seed, self._stop, writes=node.index in WRITERS)
            for node in self._nodes
        ]
        self._nodes[UNSTEADY].use_own_clock()
        bootstrap = ",".join(self._url(index) for index in range(NODES))
        for node in self._nodes:
            node.add_settings(
                {
                    # Without a fixed id, a node with an emptied disk would get a new id.
                    "NODE_ID": node.name,
                    "GOSSIP_PUBLIC_URL": self._url(node.index),
                    "GOSSIP_BOOTSTRAP_PEERS": bootstrap,
                }
            )

    def run(self) -> Report:
        """Start the nodes, cause the faults, wait for the recovery, and check the results."""
        with ExitStack() as stack:
            stack.callback(self._end_nodes)
            network = stack.enter_context(
                Network(zip(self._public, (node.port for node in self._nodes), strict=True))
            )
            stack.callback(self._stop.set)
            self._begin()
            before = [node.descriptors() for node in self._nodes]
            watches = self._torment(network)
            self._heal()
            self._judge_history()
            self._judge_members()
            self._judge_memory(watches)
            self._judge_answers(watches)
            self._judge_descriptors(before)
            self._judge_disks()
        self._judge_logs()
        self._count()
        return self.report

    def tails(self) -> str:
        """Return the end of each node's log, to help diagnose a failure."""
        return "\n".join(f"--- node {node.index}\n{node.tail()}" for node in self._nodes)

    @staticmethod
    def _launch(index: int) -> Launch:
        return Launch.DAPHNE if index == UNDER_DAPHNE else Launch.RUNGOSSIP

    def _url(self, index: int) -> str:
        return f"ws://localhost:{self._public[index]}/ws"

    def _begin(self) -> None:
        for node in self._nodes:
            self._recorder.add(ProcessStarted(0.0, node.name))
            node.start()
        self._cluster.wait_whole(60)
        for node in self._nodes:
            node.wait_ready()
            node.condition = Condition.UP
        self._clients[0].fill()
        self._cluster.wait_equal(within=60)
        for client in self._clients:
            client.read_all()

    def _torment(self, network: Network) -> list[Watch]:
        seed, seconds = self.report.seed, self.report.seconds
        self._half = time.monotonic() + seconds / 2
        watches = [Watch(node, self._stop) for node in self._nodes]
        threads = [watch.thread for watch in watches] + [client.thread for client in self._clients]
        for thread in threads:
            thread.start()
        torment = Torment(self._nodes, network, self._recorder, self._log)
        plans = {node.index: mishaps(seed, node.index, seconds) for node in self._nodes}
        torment.start(plans, list(disorders(seed, NODES, seconds)))
        try:
            self._monitor(torment, network, seconds)
        finally:
            torment.end()
            self._stop.set()
        for thread in threads:
            thread.join()
        self.report.faults = dict(sorted(torment.done.items()))
        for error in torment.errors:
            self._fail(f"a fault could not be carried out or undone: {error!r}")
        return watches

    def _monitor(self, torment: Torment, network: Network, seconds: float) -> None:
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0 and not torment.errors:
            self._stop.wait(min(10.0, left))
            up = sum(node.condition is not Condition.AWAY for node in self._nodes)
            self._log(
                f"{max(0, end - time.monotonic()):.0f} s left, {up} nodes up,"
                f" {network.open_links} connections, {torment.done.total()} faults,"
                f" {len(self._recorder.history.records)} requests and answers"
            )

    def _heal(self) -> None:
        began = time.monotonic()
        try:
            self._cluster.wait_whole(HEALS_WITHIN)
            left = HEALS_WITHIN - (time.monotonic() - began)
            self._cluster.wait_equal(within=left)
        except AssertionError as error:
            self._fail(f"not one cluster of equal nodes within {HEALS_WITHIN:g} s: {error}")
        self.report.healed_seconds = round(time.monotonic() - began, 1)

    def _judge_history(self) -> None:
        def agree() -> bool:
            # The nodes can briefly differ if a lease expires between two reads, so this is retried.
            first, *others = [client.read_all() for client in self._clients]
            return all(other == first for other in others)

        # Ignore a timeout here. If the nodes never agree, the consistency checker reports it below.
        with suppress(AssertionError):
            eventually(agree, within=30, pause=1.0)
        history = self._recorder.history
        findings = judge(history, slack=SLACK)
        for finding in findings:
            self._fail(str(finding))
        if findings:
            self._log("\n".join(history.about(findings[0].key)))
        for client in self._clients:
            for line in client.odd:
                self._fail(f"an odd answer: {line}")

    def _judge_members(self) -> None:
        everybody = [node.name for node in self._nodes]
        for node in self._nodes:
            listed = node.client.statuses() | {node.client.node_id(): "active"}
            if listed != dict.fromkeys(everybody, "active"):
                self._fail(f"node {node.index} lists {listed}")

    def _judge_memory(self, watches: list[Watch]) -> None:
        weights = [watch.weights for watch in watches]
        heaviest = [max(weight.resident for weight in each) for each in weights]
        self.report.heaviest_mb = [round(size / 1e6, 1) for size in heaviest]
        self.report.slopes = [round(slope(weights[index], self._half)) for index in SPARED]
        half = self.report.seconds / 2
        for line in leaks(weights, throughout=SPARED, since=self._half, seconds=half):
            self._fail(line)

    def _judge_answers(self, watches: list[Watch]) -> None:
        answers = [answer for watch in watches for answer in watch.answers]
        self.report.answers = len(answers)
        self.report.answer_ms = _spread([answer.took for answer in answers])
        self.report.lag_ms = _spread([answer.net for answer in answers])
        if self.report.lag_ms["p99"] > self._lag_ms:
            self._fail(f"99 of 100 answers came up to {self.report.lag_ms['p99']} ms late")
        for watch in watches:
            for line in watch.failures:
                self._fail(line)

    def _judge_descriptors(self, before: list[int]) -> None:
        began = time.monotonic()
        for node, earlier in zip(self._nodes, before, strict=True):
            left = max(0.0, CLOSES_WITHIN - (time.monotonic() - began))
            try:
                eventually(partial(_as_few, node, earlier), within=left, pause=0.2)
            except AssertionError:
                held = ", ".join(node.open_files())
                self._fail(f"node {node.index} held {earlier} descriptors, and now {held}")
        after = [node.descriptors() for node in self._nodes]
        self.report.descriptors = {"before": before, "after": after}

    def _judge_disks(self) -> None:
        """Stop each node, and check that its database holds the data that the cluster agreed on."""
        state = self._nodes[0].client.state()
        self.report.keys = len(state)
        # Leave out the leases, which may still expire while the nodes are being stopped.
        agreed = {key: entry["version"] for key, entry in state.items() if key not in LEASES}
        for node in self._nodes:
            if (code := node.stop()) != 0:
                self._fail(f"node {node.index} stopped with exit code {code}")
            if {key: at for key, at in node.on_disk().items() if key not in LEASES} != agreed:
                self._fail(f"node {node.index} has another state on its disk")

    def _judge_logs(self) -> None:
        faults = [
            each for each in self._recorder.history.records if isinstance(each, InjectedFault)
        ]
        for node in self._nodes:
            damaged = [f.key for f in faults if (f.kind, f.node) == (FaultKind.DAMAGED, node.name)]
            for line in complaints(node.output, damaged):
                self._fail(f"node {node.index} logged: {line}")

    def _count(self) -> None:
        records = self._recorder.history.records
        kinds = Counter(map(type, records))
        refused = sum(isinstance(each, WriteCompleted) and bool(each.refused) for each in records)
        self.report.acknowledged = kinds[WriteCompleted] - refused
        self.report.refused = refused
        self.report.unanswered = kinds[WriteInvoked] - kinds[WriteCompleted]
        self.report.reads = kinds[Read]

    def _fail(self, line: str) -> None:
        self.report.outcome = "failed"
        self.report.failures = [*self.report.failures, line[:1_000]]
        self._log(f"FAILED: {line[:1_000]}")

    def _end_nodes(self) -> None:
        for node in self._nodes:
            if node.is_running:
                # SIGKILL also ends a frozen process.
                node.kill()


def _as_few(node: SoakNode, earlier: int) -> bool:
    return node.descriptors() <= earlier + DESCRIPTORS


def _spread(seconds: list[float]) -> dict[str, float]:
    parts = {"p50": 0.5, "p99": 0.99, "max": 1.0}
    # If no response was measured, report 0 for every percentile.
    values = seconds or [0.0]
    return {name: round(percentile(values, part) * 1_000, 1) for name, part in parts.items()}


@contextmanager
def interruptible() -> Iterator[None]:
    """Let SIGTERM interrupt the run like Ctrl-C, so that all nodes are stopped."""

    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    before = signal.signal(signal.SIGTERM, interrupt)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)
