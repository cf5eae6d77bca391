"""A short run of the attack of `make prove-hostile`, and whether it would notice a fault."""

import pytest

from tests.property.attack import BOUND, Attack


def test_a_node_survives_thousands_of_mutated_frames() -> None:
    attack = Attack(101)
    attack.run(2_000)
    assert attack.frames > 1_500
    # Many get past the parser, and not all are refused.
    stats = attack.node.stats
    assert stats.messages_received > 300
    assert stats.entries_applied > 20
    assert len(stats.refused) > 15


def test_the_attack_notices_a_table_that_grows_without_limit() -> None:
    attack = Attack(1)
    attack.node._frames._seen = dict.fromkeys(map(str, range(BOUND + 1)))
    with pytest.raises(AssertionError, match=f"{BOUND + 1} items"):
        attack.look()
