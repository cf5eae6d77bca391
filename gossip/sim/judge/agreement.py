"""Judges whether nodes agree, and whether they admit it if they do not.

healthy    a node says so for long, while it differs from all peers that it can reach
apart      nodes differ at the end
unready    a node is not ready at the end
withheld   a node withholds keys although it was not away beyond the grace
"""

from gossip.core.effects import NoticeKind
from gossip.sim.history import Health, Kind, Logged, Record, Started
from gossip.sim.judge.case import Case, is_complete

_LONG = 150.0
"""Seconds for which a node may call itself healthy while it differs from its peers: two minutes,
and some rounds to notice."""
_EVERY = 10.0
"""Seconds between two comparisons of one node with its peers."""


class Agreement:
    """Compares the latest answers of the nodes."""

    def __init__(self, case: Case) -> None:
        self._case = case
        self._compared: dict[str, float] = {}
        self._odd: dict[str, dict[tuple[str, bytes | None], float]] = {}
        """By node, key and value: since when the healthy node has been alone with it."""

    def take(self, record: Record) -> None:
        """Judge this record."""
        node = record.node
        match record:
            case Health(healthy=False) | Started():
                self._odd.pop(node, None)
            case Health() if record.at >= self._compared.get(node, 0.0) + _EVERY:
                self._compared[node] = record.at
                self._compare(node)
            case Logged(kind=NoticeKind.KEYS_WITHHELD) if not self._was_away(node):
                self._case.find("withheld", node, "", f"it was not away: {record.text:.80}")

    def finish(self) -> None:
        """Require that all running nodes are ready and give the same answers."""
        case = self._case
        for node in case.running:
            if (health := case.health.get(node)) is not None and not is_complete(health):
                case.find("unready", node, "", f"its health says {health.reasons}")
        for key in case.writes:
            nodes = [node for node in case.running if not case.keeps_to_itself(node, key)]
            # A damaged row answers 503 for good if no other node has the key.
            answers = {node: case.values[node].get(key) for node in nodes}
            if len(set(answers.values())) > 1:
                text = ", ".join(f"{node} {value!r:.30}" for node, value in answers.items())
                case.find("apart", nodes[0], key, text)

    def _was_away(self, node: str) -> bool:
        """Return whether the node was away beyond the grace, or may have copied one that was."""
        case, faults = self._case, self._case.faults
        copied = faults.nodes if faults.during(node, 0.0, case.now, Kind.WIPED) else (node,)
        return any(faults.away(each, case.now, case.grace) for each in copied)

    def _compare(self, node: str) -> None:
        case, now = self._case, self._case.now
        peers = [
            peer
            for peer in case.running
            if peer != node and case.faults.reach(node, peer, now - _EVERY, now)
        ]
        before = self._odd.get(node, {})
        self._odd[node] = odd = {
            (key, value): before.get((key, value), now)
            for key, value in case.values[node].items()
            if peers and all(self._differ(node, peer, key) for peer in peers)
        }
        for (key, value), since in odd.items():
            if now - since >= _LONG:
                case.find("healthy", node, key, f"only it shows {value!r:.30}, since {since:.3f} s")

    def _differ(self, node: str, peer: str, key: str) -> bool:
        case = self._case
        mine = case.values[node][key]
        theirs = case.values[peer].get(key, mine)
        if mine == theirs or case.keeps_to_itself(peer, key):
            return False
        # Each node hides an expired entry by its own clock.
        clocks = {case.faults.ahead(each, case.now, case.now) for each in (node, peer)}
        expires = any(write.asked.ttl is not None for write in case.writes[key].all)
        return not (expires and len(clocks) > 1 and None in (mine, theirs))
