"""The CPU time of the cipher. At a running node, it is less than the noise between two runs."""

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
    "This is the cipher alone, because at a running node it costs less than the noise.",
    encryption,
    {"large": Figure(f"encrypt a frame of {SIZE:,} bytes", Unit.MICROSECONDS, "mean CPU time")},
)
