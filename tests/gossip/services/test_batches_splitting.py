"""How `batched()` splits writes, each part of which is then stored atomically."""

import pytest

from gossip.core.machine.events import KeyWrite
from gossip.services import LIMITS
from gossip.services.batches import batched

HALF = LIMITS.batch_bytes // 2


@pytest.mark.parametrize(
    ("sizes", "lengths"),
    [
        ([], []),
        ([HALF, HALF], [2]),
        ([HALF, HALF + 1], [1, 1]),
        ([HALF] * 5, [2, 2, 1]),
        ([2] * LIMITS.batch_keys, [LIMITS.batch_keys]),
        ([2] * (LIMITS.batch_keys + 1), [LIMITS.batch_keys, 1]),
    ],
    ids=["empty", "byte limit", "extra byte", "several parts", "key limit", "extra key"],
)
def test_writes_are_split_only_beyond_batch_limits(sizes, lengths):
    writes = [KeyWrite("k", b"1" * (size - 1)) for size in sizes]
    assert [len(part) for part in batched(writes)] == lengths
