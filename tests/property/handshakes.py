"""Two nodes with a cluster key, and somebody in between who changes their first frames."""

from collections import Counter
from random import Random

import msgspec

from gossip.core.effects import Send
from gossip.core.members.admission_rules import Admission
from tests.property.mutating import Mutator
from tests.support.core import strict_json
from tests.support.meeting import ACCEPTOR, DIALER, Meeting, rules

FRAMES = 7
"""The four frames of admission, and the first encrypted ones."""


def attack_handshakes(seed: int, count: int) -> Counter[str]:
    """Disturb so many meetings, and count how they end. Raises what a node raises.

    Raises `AssertionError` if a node that requires proofs says more than its handshake in the
    clear, or lists the other on a link that is not encrypted.
    """
    rng = Random(f"handshakes {seed}")
    mutator = Mutator(rng)
    earlier = [frame for _, frame in Meeting(rules(), rules()).frames]
    outcomes = Counter[str]()
    for number in range(count):
        modes = rng.choice([(Admission.REQUIRE,) * 2, *_MIXED])
        between = _Between(rng, mutator, earlier)
        meeting = Meeting(*map(rules, modes), between=between, seed=number + 1)
        for name, mode in zip((DIALER, ACCEPTOR), modes, strict=True):
            meeting.carry(meeting.node(name).write(name, b"1"), name)
            meeting.wait(0.2)
            if mode is Admission.REQUIRE:
                _check(meeting, name)
        outcomes["together" if meeting.together and not meeting.codes else "apart"] += 1
    return outcomes


_MIXED = (Admission.REQUIRE, Admission.ACCEPT), (Admission.ACCEPT, Admission.REQUIRE)


def _check(meeting: Meeting, name: str) -> None:
    for effect in meeting.effects[name]:
        if isinstance(effect, Send) and not effect.encrypted:
            frame = strict_json(effect.frame)
            greets = frame["type"] == "join" and "row" not in frame["data"]
            assert greets or frame["data"]["x"] in ("challenge", "proof"), frame
    assert {view.encryption for view in meeting.node(name).node.members()} <= {"keys", None}


class _Between:
    """Changes, drops, repeats or replaces one or two frames of a meeting."""

    def __init__(self, rng: Random, mutator: Mutator, earlier: list[bytes]) -> None:
        self._rng = rng
        self._mutator = mutator
        self._chosen = rng.sample(range(FRAMES), rng.choice([1, 1, 2]))
        self._seen = earlier[:FRAMES]
        self._strips = rng.random() < 0.1

    def __call__(self, number: int, frame: bytes) -> list[bytes]:
        self._seen.append(frame)
        if self._strips and b'"share"' in frame:
            message = strict_json(frame)
            del message["data"]["share"]
            frame = msgspec.json.encode(message)
        if number not in self._chosen:
            return [frame]
        other, mutated = self._rng.choice(self._seen), self._mutator.like(frame)
        ways = [], [frame, frame], [other], [other, frame], [mutated, frame], *[[mutated]] * 5
        return self._rng.choice(ways)
