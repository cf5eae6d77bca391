"""Measures the cipher by itself, because on a running node its cost is lost in the noise."""

import os
import time

from gossip.core.limits import Limits
from gossip.core.wire.ciphers import KEY_SIZE, Cipher
from tests.benchmarks.case import Case, Figure, Unit, Values

FRAMES = 200
SIZE = Limits().frame_sent


def encryption() -> Values:
    """Encrypt frames of the largest size."""
    cipher, frame = Cipher(os.urandom(KEY_SIZE)), bytes(SIZE)
    began = time.process_time()
    for _ in range(FRAMES):
        cipher.encrypt(frame)
    return {"large": (time.process_time() - began) / FRAMES}


CASE = Case(
    "Encryption",
    "Nodes that have a cluster key encrypt the traffic between"
    " them. On a running node, the cost is smaller than the variation between runs, so this"
    " benchmark measures the cipher by itself.",
    encryption,
    {
        "large": Figure(
            f"Encrypting {SIZE:,} bytes", Unit.MICROSECONDS, f"Mean CPU time of {FRAMES} calls."
        ),
    },
)
