"""Two nodes with a cluster key, and somebody in between who changes their first frames."""

from collections import Counter
from collections.abc import Callable
from functools import partial
from random import Random

import msgspec

from gossip.core.effects import Effect, Send
from gossip.core.members.admission_rules import Admission
from tests.property.mutating import Mutator
from tests.support.core import Subject, strict_json
from tests.support.frames import MOVED, WALL, Frame, join, record, root, row, wire
from tests.support.meeting import (
    ACCEPTOR,
    DIALER,
    LINK,
    EarlierDialer,
    Meeting,
    key_of,
    node,
    rules,
)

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


def attack_first_joins(seed: int, count: int) -> Counter[str]:
    """Change and add fields in so many first `join`s, and count how the meetings end.

    Raises `AssertionError` if the acceptor has a proven link, and does anything else than it does
    after the true frame.
    """
    rng = Random(f"first joins {seed}")
    mutator = Mutator(rng)
    outcomes = Counter[str]()
    for number in range(count):
        accepting = rng.choice(_MODES)
        if rng.random() < 0.5:
            meet = partial(_meet, rng.choice(_MODES), accepting, number)
            # Under `require` too, an attacker may have a signed row from the time before.
            signed = record(DIALER, node_key=key_of(DIALER).public, incarnation=WALL - _DAY)
            true_row = wire(row(signed, key=key_of(DIALER)))
        else:
            meet, true_row = partial(_meet_earlier, accepting, number), wire(row(DIALER))
        subject, effects = meet(partial(_forged, rng, mutator, true_row))
        proven = any(view.proof for view in subject.node.members())
        if proven:
            assert _conduct(subject, effects) == _conduct(*meet(lambda frame: frame))
        outcomes["proven" if proven else "unproven"] += 1
    return outcomes


_MODES = Admission.ACCEPT, Admission.REQUIRE
_DAY = 86_400_000


def _meet(
    dialing: Admission, accepting: Admission, seed: int, change: Callable[[bytes], bytes]
) -> tuple[Subject, list[Effect]]:
    meeting = Meeting(
        rules(dialing),
        rules(accepting),
        between=lambda number, frame: [frame if number else change(frame)],
        seed=seed,
    )
    return meeting.acceptor, meeting.effects[ACCEPTOR]


def _meet_earlier(
    accepting: Admission, seed: int, change: Callable[[bytes], bytes]
) -> tuple[Subject, list[Effect]]:
    subject = node(ACCEPTOR, rules(accepting), seed)
    return subject, EarlierDialer(subject, LINK, join(DIALER), change).effects


def _conduct(subject: Subject, effects: list[Effect]) -> tuple[object, ...]:
    """All that a node has done, does next, and says of itself and its members."""
    effects = [*effects, *subject.write("k", b"1"), *subject.wait(6.0)]
    return effects, subject.node.members(), subject.node.overview(subject.now)


def _forged(rng: Random, mutator: Mutator, true_row: Frame, frame: bytes) -> bytes:
    """The frame with some fields changed or added, mostly valid ones."""
    time = WALL + rng.choice([-2 * _DAY, 2 * _DAY])
    stage = rng.choice(["complete", "fetching", "searching"])
    unsigned = [
        {},
        {"timestamp": time, "origin": "another"},
        {"version": true_row["version"] + rng.randint(1, 3), "expiresAt": time},
    ]
    data = {
        "row": true_row | rng.choice(unsigned),
        "root": root(rng.randrange(99)) | {"floor": time, "stage": stage, "waits": "refused"},
        "mroot": root(rng.randrange(99)),
        "anew": True,
        "gossipEndpoint": MOVED,
        "name": "another",
        "capabilities": rng.choice([[], ["gx2"], ["gx2", "post1", "keep1", "mesh64"]]),
    }
    envelope = {"from": "another", "timestamp": time, "messageId": "another", "version": 99}
    message = strict_json(frame)
    message["data"] |= {name: value for name, value in data.items() if rng.random() < 0.5}
    message |= {name: value for name, value in envelope.items() if rng.random() < 0.5}
    forged = msgspec.json.encode(message)
    return mutator.like(forged) if rng.random() < 0.4 else forged
