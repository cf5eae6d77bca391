"""Tests of writing another node's key in each admission mode."""

import pytest

from gossip.core.trust.admission_rules import Admission
from tests.support.core.core_handshake import node, rules
from tests.support.core.core_harness import commits


@pytest.mark.parametrize("mode", list(Admission))
def test_key_of_another_node_is_writable_only_if_admission_is_off(mode):
    _, effects = node("writer", rules(mode)).begin(f"@0x{'a' * 64}/status", b"1")
    assert bool(commits(effects)) == (mode is Admission.OFF)
