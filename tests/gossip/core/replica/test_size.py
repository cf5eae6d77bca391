"""Compares an entry's estimated size with its real memory use."""

import tracemalloc

import msgspec
import pytest

from gossip.core.limits import Limits
from gossip.core.replica.canonical_json import normalise
from tests.support.child_process import run_python
from tests.support.system import needs_proc

# Measure in a new process, which has no freed memory that could be reused and hide the growth.
FILL = """
import os, sys
from gossip.core.limits import Limits
from gossip.core.replica.state import StateMap
from gossip.core.wire.decoding import decode_entry

def resident():
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")

count, length = map(int, sys.argv[1:])
line = b'{"key":"key/%d","version":1700000000000,"origin":"%b","value":{"text": "%b"}}'
state, limits, before = StateMap(), Limits(), resident()
for number in range(count):
    state.merge(decode_entry(line % (number, b"n" * 66, b"x" * length), limits))
assert state.root.n == count
print((resident() - before) / state.size)
"""


@pytest.mark.slow
@needs_proc
@pytest.mark.parametrize(
    ("count", "length"), [(22_000, 10), (10_000, 1_000), (3_000, 10_000), (400, 130_000)]
)
def test_size_estimate_is_slightly_above_resident_memory(count: int, length: int) -> None:
    assert 0.7 < float(run_python("-c", FILL, str(count), str(length)).stdout) <= 1


@pytest.mark.parametrize(
    "value", ["x" * 100_000, ["x" * 100_000], [1.0, "x" * 100_000]], ids=["text", "list", "changed"]
)
def test_normalised_value_retains_no_spare_buffer_capacity(value: object) -> None:
    tracemalloc.start()
    try:
        kept = [normalise(msgspec.json.encode(value), Limits()) for _ in range(100)]
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used < 1.2 * sum(map(len, kept))
