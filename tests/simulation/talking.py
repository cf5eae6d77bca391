"""Sends numbered application messages, and checks what the listeners received."""

from collections import defaultdict
from itertools import count

from msgspec.structs import replace

from gossip.core.machine.message_items import DeliveredMessage, DeliveryGap, Outgoing
from gossip.sim.cluster import Cluster
from gossip.sim.process import Process


class Talk:
    """Tracks the messages of one test. Creating it clears what the listeners received earlier."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._numbers = count()
        self._owed: defaultdict[Process, list[DeliveredMessage]] = defaultdict(list)
        """For each process, the messages that were sent to it while it was running."""
        self._sent: set[DeliveredMessage] = set()
        self._positions = {}
        for host in cluster.up:
            self.heard(host.name).clear()

    def heard(self, name: str) -> list[DeliveredMessage | DeliveryGap]:
        """Return what the listener on this host got since its node started."""
        process = self.cluster.hosts[name].process
        assert process is not None
        return process.messages

    def send(self, sender: str, to: str = "") -> None:
        """Send one message, unless the sender is down or can't reach the recipient."""
        host = self.cluster.hosts[sender]
        if not host.up or host.node.unreachable(to):
            return
        message = DeliveredMessage(sender, "topic", b"%d" % next(self._numbers), to)
        self._sent.add(message)
        for other in self.cluster.up:
            if to in ("", other.name) and other.process is not None:
                self._owed[other.process].append(message)
        self.cluster.send(sender, Outgoing(message.topic, message.value, to))

    def judge(self) -> int:
        """Check the delivered messages, and return the number of lost ones.

        Messages must arrive in order and only once, and a gap must be reported wherever one is
        missing.
        """
        return sum(self._judge(process) for process in list(self._owed) if process.alive)

    def _judge(self, process: Process) -> int:
        heard, lost = process.messages, 0
        messages = [each for each in heard if isinstance(each, DeliveredMessage)]
        for each in messages:
            content = replace(each, position=None)
            assert content in self._sent, f"{process.name} got what nobody sent"
            assert (each.position is None) == bool(each.to)
            assert self._positions.setdefault(content, each.position) == each.position
        for sender, to in {(each.sender, each.to) for each in [*messages, *self._owed[process]]}:
            places = {
                int(each.value): place
                for place, each in enumerate(heard)
                if isinstance(each, DeliveredMessage) and (each.sender, each.to) == (sender, to)
            }
            got = [int(each.value) for each in messages if (each.sender, each.to) == (sender, to)]
            assert got == sorted(places), f"{process.name} got {got} from {sender}"
            for each in self._owed[process]:
                if (each.sender, each.to) == (sender, to) and int(each.value) not in places:
                    lost += 1
                    start = max((at for n, at in places.items() if n < int(each.value)), default=0)
                    end = min((at for n, at in places.items() if n > int(each.value)), default=None)
                    assert DeliveryGap(sender) in heard[start:end], f"{process.name} missed {each}"
        return lost

    def gaps(self) -> int:
        """Return the total number of gaps (reports of lost messages) that listeners received."""
        heard = (each for host in self.cluster.up for each in self.heard(host.name))
        return sum(isinstance(each, DeliveryGap) for each in heard)
