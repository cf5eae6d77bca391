"""The scenario of `make prove-detector` for eighty seconds instead of an hour, with fewer nodes."""

import pytest

from tests.simulation.detecting import KEPT, prove

pytestmark = pytest.mark.full


def test_no_live_node_is_removed_despite_packet_loss_and_stalls() -> None:
    run = prove(3, "here", seconds=80, nodes=20)
    assert run.outcome == KEPT
    # A node that stalls does not answer, so others rightly suspect it.
    assert run.suspected_stalled > 0
