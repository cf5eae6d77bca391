"""An entry with an unreadable signature counts as forged."""

import pytest

from gossip.core.members.record import bound_id
from gossip.core.replication.owned_keys import is_forged
from tests.support.core.frames import WALL, entry, key_of

KEY = f"@{bound_id(bytes.fromhex(key_of('owner').public))}/k"


@pytest.mark.parametrize(
    "signature", ["A", "!" * 128, "é" * 128], ids=["cut", "symbols", "accents"]
)
def test_owned_entry_is_forged_if_signature_is_not_base64(signature):
    assert is_forged(entry(KEY, signature=signature), None, WALL)
