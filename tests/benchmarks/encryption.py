"""What encryption adds to the processor time of a frame."""

import os
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

import msgspec
from websockets.sync.client import ClientConnection, connect

from gossip.conf.cluster_key import write_key
from gossip.core.limits import Limits
from gossip.core.members.admission_rules import DIALER, Handshake
from gossip.core.replica.entries import Entry
from gossip.core.wire.ciphers import KEY_SIZE, Cipher, KeyPair
from gossip.core.wire.decoding import decode
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Greeting
from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.nodes import PATIENCE, cpu, settle
from tests.support.frames import join, key_of, sync
from tests.support.meeting import KEY
from tests.support.ports import free_port
from tests.support.process import NodeProcess
from tests.support.waiting import eventually

FRAMES = 5_000
ROUNDS = 10


def encryption() -> Values:
    """Send one node frames on links of both kinds in turn; then time the cipher alone."""
    spent: dict[bool, list[float]] = {False: [], True: []}
    with tempfile.TemporaryDirectory() as directory:
        keys = Path(directory, "cluster.keys")
        keys.touch(0o600)
        keys.write_text(write_key(KEY))
        settings = {"GOSSIP_CLUSTER_KEYS_FILE": str(keys)}
        with NodeProcess(free_port(), Path(directory, "node"), settings=settings) as node:
            for number in range(ROUNDS):
                # Each kind goes first equally often.
                for encrypted in sorted(spent, reverse=number % 2 == 0):
                    spent[encrypted].append(_receive(node, f"peer-{number}-{encrypted}", encrypted))
    return {
        "clear": median(spent[False]),
        "encrypted": median(spent[True]),
        "small": _cipher(_updates("peer")[0], 20_000),
        "large": _cipher(bytes(Limits().frame_sent), 200),
    }


def _updates(peer: str) -> list[bytes]:
    version = time.time_ns() // 1_000_000
    entries = (Entry(f"key/{number}", version, b'"%b"' % (b"v" * 100)) for number in range(FRAMES))
    return [msgspec.json.encode(sync(peer, entry)) for entry in entries]


def _receive(node: NodeProcess, peer: str, encrypted: bool) -> float:
    """Seconds of the node's processor time for each frame of a peer."""
    with connect(node.url, compression=None, proxy=None, max_queue=None) as link:
        encode = _join(link, peer, encrypted)
        frames = [encode(frame) for frame in _updates(peer)]
        settle(node, 0.2)
        goal, used = node.client.stats()["entriesApplied"] + FRAMES, cpu(node)
        for frame in frames:
            link.send(frame)
        eventually(
            lambda: node.client.stats()["entriesApplied"] >= goal, within=PATIENCE, pause=0.2
        )
        settle(node, 0.2)
        return (cpu(node) - used) / FRAMES


def _join(link: ClientConnection, peer: str, encrypted: bool) -> Callable[[bytes], str | bytes]:
    """Prove the cluster key, with a share or like an older release. Returns how to send frames."""
    key, ours = key_of(peer), KeyPair(os.urandom(KEY_SIZE))
    greeting = Greeting("", key.public, os.urandom(32).hex())
    hello = join(peer, gossip_endpoint=None, api_endpoint=None)
    hello["data"] |= {"nodeKey": greeting.node_key, "nonce": greeting.nonce}
    link.send(msgspec.json.encode(hello).decode())
    challenge = link.recv(decode=False)
    share = ours.share if encrypted else b""
    handshake = Handshake(dialer=peer, greeting=greeting, challenge=challenge, share=share)
    link.send(framed(handshake.prove(DIALER, key, KEY)).decode())
    if not encrypted:
        return bytes.decode
    return handshake.agree(ours, decode(challenge, Limits()).body.share, KEY).from_dialer.encrypt


def _cipher(frame: bytes, times: int) -> float:
    """Seconds of processor time to encrypt this frame; decrypting takes as long."""
    cipher, began = Cipher(os.urandom(KEY_SIZE)), time.process_time()
    for _ in range(times):
        cipher.encrypt(frame)
    return (time.process_time() - began) / times


CASE = Case(
    "Encryption",
    f"A peer sends a node with a cluster key {FRAMES:,} frames of one update each, on a link in the"
    f" clear and on an encrypted one in turn. Medians of {ROUNDS} links of each kind.",
    encryption,
    {
        "clear": Figure(
            "receive and store a frame in the clear",
            Unit.MICROSECONDS,
            "processor time of the node",
        ),
        "encrypted": Figure("the same, encrypted", Unit.MICROSECONDS, "likewise"),
        "small": Figure(
            "encrypt such a frame", Unit.MICROSECONDS, "the cipher alone; once for each link"
        ),
        "large": Figure("encrypt a frame of the largest size", Unit.MICROSECONDS, "likewise"),
    },
)
