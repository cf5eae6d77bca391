"""Generates nearly valid frames for fuzzing, by randomly mutating valid frames of all kinds.

Some mutations change the JSON structure, so that the frame still parses. Others change raw bytes.
Frames that the node under test sends are added to the corpus, so that new kinds of frame are fuzzed
without changes to this module.
"""

import copy
import json
from collections.abc import Callable
from random import Random
from typing import Any

from gossip.core.replica.digests import PARTS
from gossip.core.replica.entries import MAX_VERSION, Entry
from tests.support.core.frames import (
    WALL,
    Frame,
    exchange,
    heartbeat,
    join,
    legacy_join,
    message,
    names,
    packed,
    page,
    parts,
    record,
    root,
    row,
    rows,
    sync,
    wire,
)

LEARNED = 200
"""How many of the node's own frames the corpus keeps. New frames replace old ones at random."""
KEYS = tuple(f"k{number}" for number in range(20))
PEERS = ("a", "b", "p", "x", "0xme", "soak")
_TOKENS = [b'"', b"{", b"}", b"[", b"]", b",", b":", b"\\", b"\\u0000", b"\\ud800", b"null", b"NaN"]
_TOKENS += [b"1e999", b"-0", b"{}"]
_TOKENS += [b"\xff", b"\x00", b"\xc0\x80", b"9" * 30, b"[" * 40]
_NUMBERS = [0, -1, 255, 256, 0.5, -0.0, 1e300, 1e9, 2**53 - 1, 2**53, 2**64, 10**40, 10**400]
_TIMES = [WALL, WALL + 10**9, WALL + 86_400_000]
_TEXTS = ["", "5", "a", "0xme", "gx1", "\x00", "\u2028", "\ud800", "k" * 513, "x" * 200_000]
_URLS = [f"ws://{host}/ws" for host in ("a.example", "[", "u:p@a", "127.0.0.1", "169.254.169.254")]
_CONTAINERS = [[], {}, [[]], {"": {}}, [None] * 50, {"__proto__": 1}, {"x": "page"}, root(0, 0)]
_NASTY: list[Any] = [None, True, False, *_NUMBERS, *_TIMES, *_TEXTS, *_URLS, *_CONTAINERS, KEYS[0]]


class Mutator:
    """Generates mutated frames. The output depends only on the seed and the learned frames."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        self._learned: list[bytes] = []
        self._number = 0
        self._ways: list[Callable[[bytes], bytes]] = [
            self._replace,
            self._insert,
            self._remove,
            self._repeat,
            self._splice,
        ]

    def learn(self, frame: bytes) -> None:
        """Add a frame that a node sent to the corpus."""
        if len(self._learned) < LEARNED:
            self._learned.append(frame)
        else:
            self._learned[self._rng.randrange(LEARNED)] = frame

    def next(self, sender: str) -> str | bytes:
        """Return a random frame from this sender, which is usually mutated."""
        if self._learned and self._rng.random() < 0.3:
            frame = json.loads(self._rng.choice(self._learned))
            if "from" in frame:
                frame["from"] = sender
        else:
            frame = self._valid(sender)
        self._number += 1
        if "messageId" in frame:
            # Occasionally reuse the ID of an earlier frame, to exercise duplicate detection.
            frame["messageId"] = f"n{self._number - self._rng.choice([0] * 9 + [5])}"
        return self._spoiled(frame)

    def like(self, frame: bytes) -> bytes:
        """Return a copy of this plaintext or encrypted frame, usually with a mutation."""
        try:
            spoiled = self._spoiled(json.loads(frame))
        except ValueError:
            return self._rng.choice(self._ways)(frame)
        return spoiled if isinstance(spoiled, bytes) else spoiled.encode()

    def _spoiled(self, frame: Frame) -> str | bytes:
        if self._rng.random() < 0.6:
            frame = self._mutated(frame)
        text = json.dumps(frame, ensure_ascii=self._rng.random() < 0.5).encode(
            errors="surrogatepass"
        )
        if self._rng.random() < 0.3:
            for _ in range(self._rng.randint(1, 3)):
                text = self._rng.choice(self._ways)(text)
        return text if self._rng.random() < 0.5 else text.decode(errors="replace")

    def _valid(self, sender: str) -> Frame:
        """Return a valid frame of a random kind."""
        rng = self._rng
        kinds = [self._membership, self._membership, self._data, self._exchange]
        return rng.choice(kinds)(sender, rng.randint(0, 5))

    def _membership(self, sender: str, ttl: int) -> Frame:
        rng = self._rng
        match rng.randrange(5):
            case 0:
                frame = join(sender, ttl=rng.choice([0, 0, ttl]), anew=rng.random() < 0.2)
                return frame | {"data": frame["data"] | self._roots()}
            case 1:
                return legacy_join(sender, ttl=ttl)
            case 2:
                return names(sender, [f"m{rng.randrange(1_000)}" for _ in range(rng.randrange(6))])
            case 3:
                return heartbeat(sender, ttl=min(ttl, 1))
            case _:
                return message("leave", sender, {"reason": "x"}, ttl)

    def _data(self, sender: str, ttl: int) -> Frame:
        if self._rng.random() < 0.3:
            [entry] = sync(sender, self._entry())["data"]
            return message("gossip", sender, entry, ttl)
        return sync(sender, *self._entries(), hops=self._rng.choice([None, 0, 3]))

    def _exchange(self, sender: str, _ttl: int) -> Frame:
        frame = self._words(sender, self._roots())
        if self._rng.random() < 0.3:
            frame["data"]["set"] = "members"
        return frame

    def _words(self, sender: str, roots: dict[str, Any]) -> Frame:
        rng = self._rng
        match rng.randrange(9):
            case 0:
                return exchange(sender, "root", answer=rng.random() < 0.5, root=roots["root"])
            case 1 | 2 | 3:
                return self._pull(sender, roots["root"])
            case 4:
                return exchange(sender, "round", timestamp=WALL, **roots)
            case 5:
                probe, about = rng.choice(["ping", "ack"]), rng.choice(["target", "asker"])
                return exchange(sender, probe, **{about: rng.choice(PEERS)})
            case 6 | 7:
                return self._confirmation(sender, roots["root"])
            case _:
                return rows(*(self._row() for _ in range(rng.randrange(4))), hops=rng.randrange(3))

    def _confirmation(self, sender: str, peer_root: Frame) -> Frame:
        """Return a random exchange for write confirmation or for the handover at shutdown."""
        rng = self._rng
        number, stored = rng.randrange(20), rng.random() < 0.7
        match rng.randrange(5):
            case 0 | 1:
                entries = [wire(entry) for entry in self._entries()]
                return exchange(sender, "keep", n=number, entries=entries, hops=rng.randrange(3))
            case 2:
                return exchange(sender, "kept", n=number, stored=stored)
            case 3:
                return exchange(sender, "root", root=peer_root, answer=True, leaving=True)
            case _:
                return exchange(sender, "pulled", stored=stored)

    def _pull(self, sender: str, peer_root: Frame) -> Frame:
        """Return a random anti-entropy request or response."""
        rng = self._rng
        following = packed([rng.getrandbits(64)])
        match rng.randrange(4):
            case 0:
                return exchange(sender, "sketch-req")
            case 1:
                cells = packed(rng.getrandbits(64) for _ in range(rng.choice([1, PARTS])))
                return exchange(sender, "sketch", cells=cells, root=peer_root)
            case 2:
                some = parts(*rng.choices(range(PARTS), k=rng.choice([0, 1, PARTS])))
                held = packed(rng.getrandbits(64) for _ in range(rng.randrange(4)))
                return exchange(sender, "page-req", ranges=some, held=held, start=following)
            case _:
                return page(sender, *self._entries(), next=following)

    def _row(self) -> Entry:
        """Return a random signed membership entry, which is usually valid."""
        rng = self._rng
        said = record(rng.choice(PEERS), incarnation=WALL + rng.randrange(9))
        verdict = rng.randrange(4)
        return row(said, verdict, WALL + rng.choice([-1, 60_000, 10**9]) if verdict else None)

    def _roots(self) -> dict[str, Any]:
        return {"root": self._root(), "mroot": self._root()}

    def _root(self) -> Frame:
        return root(self._rng.randrange(4), self._rng.getrandbits(128))

    def _entries(self) -> list[Entry]:
        return [self._entry() for _ in range(self._rng.randrange(6))]

    def _entry(self) -> Entry:
        rng = self._rng
        version = rng.choice([rng.randint(1, 9), WALL + rng.randrange(1_000), MAX_VERSION])
        value = rng.choice(
            [None, b"1", b'{"a":[1,null]}', b'"' + b"v" * rng.randrange(2_000) + b'"']
        )
        expires_at = rng.choice([None, WALL])
        return Entry(rng.choice(KEYS), version, value, expires_at, timestamp=version, origin="a")

    # Mutations of the JSON structure

    def _mutated(self, frame: Frame) -> Any:
        frame = copy.deepcopy(frame)
        for _ in range(self._rng.randint(1, 3)):
            places = [(frame, field) for field in frame]
            places += [place for part in frame.values() for place in _places(part)]
            if not places:
                break
            container, field = self._rng.choice(places)
            self._change(container, field)
        return frame

    def _change(self, container: Any, field: Any) -> None:
        rng = self._rng
        match rng.randrange(6):
            case 0 | 1 | 2:
                container[field] = copy.deepcopy(rng.choice(_NASTY))
            case 3:
                del container[field]
            case 4:
                container[field] = [copy.deepcopy(container[field])] * rng.choice([1, 2, 30])
            case _:
                for _ in range(rng.choice([1, 30, 35])):
                    container[field] = {"k": container[field]}

    # Mutations of the raw bytes

    def _at(self, text: bytes) -> int:
        return self._rng.randrange(len(text) + 1)

    def _replace(self, text: bytes) -> bytes:
        at = self._at(text)
        return text[:at] + bytes([self._rng.randrange(256)]) + text[at + 1 :]

    def _insert(self, text: bytes) -> bytes:
        at = self._at(text)
        return text[:at] + self._rng.choice(_TOKENS) + text[at:]

    def _remove(self, text: bytes) -> bytes:
        at = self._at(text)
        return text[:at] + text[at + self._rng.randint(1, 20) :]

    def _repeat(self, text: bytes) -> bytes:
        at = self._at(text)
        return text[:at] + text[at : at + 40] * self._rng.choice([2, 50]) + text[at:]

    def _splice(self, text: bytes) -> bytes:
        other = self._rng.choice(self._learned) if self._learned else text[::-1]
        return text[: self._at(text)] + other[self._at(other) :]


def _places(part: Any) -> list[tuple[Any, Any]]:
    """Return a (container, key or index) pair for every item nested in this value."""
    if isinstance(part, dict):
        fields: list[Any] = list(part)
    elif isinstance(part, list):
        fields = list(range(len(part)))
    else:
        return []
    found = [(part, field) for field in fields]
    for field in fields:
        found += _places(part[field])
    return found
