"""How often a node pings a peer that sends a stream of frames, to check for congestion."""

import pytest

from gossip.core.fields import to_json
from gossip.core.roster.sizes import PACED_FROM
from tests.support.core.core_harness import kinds
from tests.support.core.failure_detection import idle
from tests.support.core.frames import exchange, row
from tests.support.core.member_table import deliver_rows


def steps_until_ping(subject):
    """Send a large frame every quarter of a second, until the node responds with a ping."""
    frame = to_json(exchange("a", "unknown")).ljust(4_000)
    for step in range(1, 60):
        subject.wait(0.25)
        if "ping" in kinds(subject.receive(1, frame), 1):
            return step
    raise AssertionError("The node sent no ping.")


@pytest.mark.parametrize(
    ("members", "delay", "interval"),
    [(PACED_FROM, 0.0, 10), (PACED_FROM, 0.75, 2), (PACED_FROM - 1, 0.0, 2)],
    ids=["quick ack", "late ack", "small cluster"],
)
def test_only_quick_ack_in_large_cluster_pauses_congestion_checks(members, delay, interval):
    subject = idle("a")
    deliver_rows(subject, *(row(f"n{number}") for number in range(members - 1)))
    steps_until_ping(subject)
    subject.wait(delay)
    subject.receive(1, exchange("a", "ack"))
    assert delay + steps_until_ping(subject) / 4 == pytest.approx(interval, abs=0.75)
