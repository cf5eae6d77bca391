"""A node in a partial mesh gradually exchanges its connections for random new ones."""

from gossip.core.limits import Limits
from gossip.core.machine.context import CloseCode
from gossip.core.peering.overlay import SHUFFLE_INTERVAL
from gossip.core.roster.sizes import SPARSE_DEGREE
from tests.support.core.core_harness import closed, dials
from tests.support.core.frames import record, row
from tests.support.core.member_table import deliver_rows, linked


def test_shuffles_close_only_surplus_connections():
    surplus = 2
    subject = linked(SPARSE_DEGREE + surplus)
    deliver_rows(subject, *(row(record(f"far{n}")) for n in range(Limits().full_mesh)))
    effects = subject.wait(15 * SHUFFLE_INTERVAL)
    assert dials(effects)
    assert list(closed(effects).values()) == [CloseCode.ENOUGH] * surplus
