"""A short run of the attack of `make prove-hostile`."""

from tests.property.attack import Attack
from tests.property.handshakes import attack_first_joins, attack_handshakes


def test_a_node_survives_thousands_of_mutated_frames() -> None:
    attack = Attack(101)
    attack.run(2_000)
    assert attack.frames > 1_500
    # Many get past the parser, and not all are refused.
    stats = attack.node.stats
    assert stats.messages_received > 300
    assert stats.entries_applied > 20
    assert len(stats.refused) > 15


def test_no_mutated_handshake_leads_to_a_link_in_the_clear() -> None:
    outcomes = attack_handshakes(101, 150)
    assert outcomes["together"] > 10
    assert outcomes["apart"] > 50


def test_no_field_of_the_first_join_changes_what_a_node_does_on_a_proven_link() -> None:
    outcomes = attack_first_joins(101, 100)
    assert outcomes["proven"] > 50
