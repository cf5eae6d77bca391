"""Injects the planned faults, using one thread for each node and one for the network."""

import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from datetime import datetime
from random import Random

from gossip.core.machine.effects import NoticeKind
from gossip.sim.history import FaultKind, InjectedFault, Logged, ProcessStarted
from tests.proofs.soak.nodes import SoakNode
from tests.proofs.soak.plan import STEPS, Disorder, Mishap, Wrong
from tests.proofs.soak.recorder import Recorder
from tests.support.network.network_fault_proxy import Disturbance, Link, Network
from tests.support.waiting import eventually

EXIT_TIMEOUT = 10.0
"""Seconds allowed for a graceful stop. On an idle machine, a node needs at most five."""
RECOVERS_WITHIN = 30.0
"""Seconds allowed for a node to recover from a full disk or a wrong clock.

After a full disk, the node retries its database every five seconds.
"""
READY_WITHIN = 90.0
"""Seconds allowed for a restarted node to become ready.

A node with an empty disk may wait for a minute before it gives up on receiving data.
"""

Log = Callable[[str], None]


class Torment:
    """Injects each process fault and network fault at its planned time."""

    def __init__(
        self, nodes: Sequence[SoakNode], network: Network, recorder: Recorder, log: Log
    ) -> None:
        self._nodes = nodes
        self._network = network
        self._recorder = recorder
        self._seeds = tuple(node.name for node in nodes)
        self._log = log
        self._began = time.monotonic()
        self._stop = threading.Event()
        self._threads: list[threading.Thread] = []
        self.done: Counter[str] = Counter()
        """The number of faults by kind."""
        self.errors: list[BaseException] = []

    def start(self, mishaps: Mapping[int, list[Mishap]], disorders: Sequence[Disorder]) -> None:
        """Start the threads that cause each fault at its time."""
        works: list[Callable[[], None]] = [lambda: self._disturb(disorders)]
        for index, each in mishaps.items():
            works.append(lambda node=self._nodes[index], each=each: self._mistreat(node, each))  # type: ignore[misc]
        self._threads = [threading.Thread(target=self._guard, args=(work,)) for work in works]
        for thread in self._threads:
            thread.start()

    def end(self) -> None:
        """Stop injecting faults, and wait until the current ones have ended."""
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _guard(self, work: Callable[[], None]) -> None:
        try:
            work()
        except BaseException as error:  # noqa: BLE001  # the soak test reports it
            self.errors.append(error)

    def _wait_until(self, at: float) -> bool:
        """Wait until `at` seconds into the run. Return False if the test ends first."""
        return not self._stop.wait(max(0.0, self._began + at - time.monotonic()))

    # Processes

    def _mistreat(self, node: SoakNode, mishaps: Sequence[Mishap]) -> None:
        for mishap in mishaps:
            if not self._wait_until(mishap.at):
                return
            self._log(f"node {node.index}: {mishap.wrong.value}, {mishap.seconds:.1f} s")
            self._happen(node, mishap)

    def _happen(self, node: SoakNode, mishap: Mishap) -> None:
        lasting = self._recorder.lasting
        match mishap.wrong:
            case Wrong.FREEZE:
                with lasting(InjectedFault(0.0, node.name, FaultKind.STALLED)), node.frozen():
                    self._stop.wait(mishap.seconds)
            case Wrong.FULL:
                with lasting(InjectedFault(0.0, node.name, FaultKind.DISK)):
                    with node.full_disk():
                        self._stop.wait(mishap.seconds)
                    eventually(node.client.is_ready, within=RECOVERS_WITHIN)
            case Wrong.CLOCK:
                ahead = Random(mishap.seed).choice(STEPS)
                with lasting(InjectedFault(0.0, node.name, FaultKind.CLOCK, amount=ahead)):
                    node.set_clock(ahead)
                    self._stop.wait(mishap.seconds)
                    node.set_clock(0)
                    eventually(lambda: _has_right_clock(node), within=RECOVERS_WITHIN)
            case _:
                with node.away():
                    self._end_process(node, mishap)
                    self._stop.wait(mishap.seconds)
                    self._recorder.add(ProcessStarted(0.0, node.name, self._seeds))
                    node.start()
                    node.wait_ready(READY_WITHIN)
        self.done[mishap.wrong.value] += 1

    def _end_process(self, node: SoakNode, mishap: Mishap) -> None:
        add = self._recorder.add
        if mishap.wrong is Wrong.STOP:
            add(InjectedFault(0.0, node.name, FaultKind.STOPPED))
            logged = node.output.stat().st_size
            assert node.stop(EXIT_TIMEOUT) == 0, f"node {node.index} did not stop in order"
            if b"not_handed_over" in node.output.read_bytes()[logged:]:
                add(Logged(0.0, node.name, NoticeKind.NOT_HANDED_OVER))
            return
        add(InjectedFault(0.0, node.name, FaultKind.KILLED))
        node.kill()
        if mishap.wrong is Wrong.WIPE:
            node.forget()
            add(InjectedFault(0.0, node.name, FaultKind.WIPED))
        elif mishap.wrong is Wrong.FLIP:
            add(
                InjectedFault(
                    0.0, node.name, FaultKind.DAMAGED, key=node.flip_a_bit(Random(mishap.seed))
                )
            )

    # Connections

    def _disturb(self, disorders: Sequence[Disorder]) -> None:
        under_way: list[tuple[float, ExitStack]] = []
        for disorder in disorders:
            while under_way and min(under_way, key=_ends)[0] <= disorder.at:
                if not self._end_one(under_way):
                    return
            if not self._wait_until(disorder.at):
                break
            disturbed = ExitStack()
            disturbed.enter_context(self._recorder.lasting(InjectedFault(0.0, "", FaultKind.LOSS)))
            disturbed.callback(self._begin(disorder).end)
            under_way.append((disorder.at + disorder.seconds, disturbed))
        while under_way:
            self._end_one(under_way)

    def _end_one(self, under_way: list[tuple[float, ExitStack]]) -> bool:
        first = min(under_way, key=_ends)
        goes_on = self._wait_until(first[0])
        under_way.remove(first)
        first[1].close()
        return goes_on

    def _begin(self, disorder: Disorder) -> Disturbance:
        trouble = disorder.trouble
        self.done[trouble.value] += 1
        if disorder.node is not None:
            self._log(f"network: {trouble.value} before node {disorder.node}")
            return self._network.disturb_node(trouble, disorder.node, disorder.delay)

        def chosen(links: list[Link]) -> list[Link]:
            count = max(1, round(len(links) * disorder.share))
            return Random(disorder.seed).sample(links, min(count, len(links)))

        self._log(f"network: {trouble.value} on {disorder.share:.0%} of the connections")
        return self._network.disturb_links(trouble, chosen, disorder.delay)


def _has_right_clock(node: SoakNode) -> bool:
    theirs = datetime.fromisoformat(node.client.health()["timestamp"])
    return abs(theirs.timestamp() - time.time()) < min(map(abs, STEPS)) / 2


def _ends(disturbance: tuple[float, ExitStack]) -> float:
    return disturbance[0]
