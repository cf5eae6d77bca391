"""Fuzzes the handshake between two in-memory nodes by tampering with the frames in transit."""

from collections import Counter
from collections.abc import Callable
from functools import partial
from random import Random

import msgspec

from gossip.core.machine.effects import Effect, Send
from gossip.core.trust.admission_rules import Admission
from tests.support.core.core_handshake import (
    ACCEPTOR,
    DIALER,
    Meeting,
    key_of,
    rules,
)
from tests.support.core.core_harness import Subject, strict_json
from tests.support.core.frames import MOVED, WALL, Frame, record, root, row, wire
from tests.support.fuzzing.mutating import Mutator

FRAMES = 7
"""The number of frames that may be tampered with: four for authentication, and the first three
encrypted ones."""


def attack_handshakes(seed: int, count: int) -> Counter[str]:
    """Tamper with `count` handshakes, and count how many succeed and how many fail.

    Exceptions from the nodes propagate. Raises `AssertionError` if a node that requires
    authentication sends anything but its handshake unencrypted, or accepts the other node as a
    member over an unencrypted link.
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
    """A man in the middle that changes, drops, repeats or replaces one or two handshake frames."""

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
    """Tamper with the first `join` of `count` handshakes, and count how many authenticate.

    Raises `AssertionError` if authentication succeeds and the acceptor then behaves differently
    than it does after the unmodified frame.
    """
    rng = Random(f"first joins {seed}")
    mutator = Mutator(rng)
    outcomes = Counter[str]()
    for number in range(count):
        accepting = rng.choice(_MODES)
        meet = partial(_meet, rng.choice(_MODES), accepting, number)
        # Even with `require`, an attacker may have recorded a signed membership entry before that
        # mode was turned on.
        signed = record(DIALER, node_key=key_of(DIALER).public, incarnation=WALL - _DAY)
        true_row = wire(row(signed, key=key_of(DIALER)))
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


def _conduct(subject: Subject, effects: list[Effect]) -> tuple[object, ...]:
    """Return the node's past effects, its effects after a write and a wait, and its status."""
    effects = [*effects, *subject.write("k", b"1"), *subject.wait(6.0)]
    return effects, subject.node.members(), subject.node.overview(subject.now)


def _forged(rng: Random, mutator: Mutator, true_row: Frame, frame: bytes) -> bytes:
    """Return the frame with some fields changed or added, mostly with valid values."""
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
