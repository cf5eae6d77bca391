"""Short runs of the fuzzers that `make prove-hostile` runs at length."""

import pytest

from gossip.core.fields import pack
from gossip.core.replica.digests import PARTS, Root
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Cells
from tests.support.core.core_harness import kinds
from tests.support.core.frames import exchange, root
from tests.support.fuzzing.attack import Attack
from tests.support.fuzzing.handshakes import attack_first_joins, attack_handshakes

pytestmark = pytest.mark.slow


def test_node_survives_thousands_of_mutated_frames() -> None:
    attack = Attack(101)
    attack.run(2_000)
    assert attack.frames > 1_500
    # Check that the fuzzer is effective: many frames must parse, and some must be applied.
    stats = attack.node.stats
    assert stats.messages_received > 300
    assert stats.entries_applied > 20
    assert len(stats.refused) > 15


def test_fuzzer_memory_check_passes_while_node_syncs_completely_different_data() -> None:
    attack = Attack(101)
    subject = attack._subject
    subject.joined(1, "a")
    subject.receive(1, exchange("a", "round", root=root(300)))
    effects = subject.receive(1, framed(Cells(cells=pack([1] * PARTS), root=Root(300, "1"))))
    assert "page-req" in kinds(effects, 1)
    attack.check_bounds()


def test_tampered_handshake_never_results_in_unencrypted_link() -> None:
    outcomes = attack_handshakes(101, 150)
    assert outcomes["together"] > 10
    assert outcomes["apart"] > 50


def test_tampering_with_first_join_message_does_not_affect_authenticated_connection() -> None:
    outcomes = attack_first_joins(101, 100)
    assert outcomes["proven"] > 50
