"""Tests of how the health sweep pings and closes silent links."""

import pytest

from gossip.core.machine.context import CloseCode
from tests.support.core.core_harness import Subject, closed, kinds
from tests.support.core.frames import exchange


def with_silent_peer(timeout: float) -> Subject:
    subject = Subject(suspicion_timeout=timeout, suspicion_timeout_is_set=True)
    subject.joined(1, "a", heartbeat=10_000)
    return subject


@pytest.mark.parametrize("timeout", [0.03, 0.5, 1.5])
def test_silent_peer_is_pinged_before_link_closes_even_if_suspicion_timeout_is_short(
    timeout: float,
) -> None:
    subject = with_silent_peer(timeout)
    effects = subject.wait(1.99)
    assert "ping" in kinds(effects, 1)
    assert not closed(effects)
    assert closed(subject.wait(1.1)) == {1: CloseCode.SILENT}


@pytest.mark.parametrize("timeout", [0.03, 0.5, 1.5])
def test_answering_pings_keeps_link_open_even_if_suspicion_timeout_is_short(timeout: float) -> None:
    subject = with_silent_peer(timeout)
    for _ in range(100):
        effects = subject.wait(0.1)
        assert not closed(effects)
        if "ping" in kinds(effects, 1):
            subject.receive(1, exchange("a", "ack"))
