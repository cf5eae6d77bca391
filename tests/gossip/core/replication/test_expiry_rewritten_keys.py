"""Tests that an earlier expiry time has no effect on a key that was written again."""

import pytest

from gossip.core.machine.effects import NotifyWatchers
from tests.support.core.core_harness import Subject


def notified(effects):
    return [effect.entry for effect in effects if isinstance(effect, NotifyWatchers)]


def expiring():
    """Return a node with a key that expires in ten seconds."""
    subject = Subject()
    request, _ = subject.begin("k", b"1", lifetime=10_000)
    subject.commit(request)
    return subject


def test_key_rewritten_after_expiry_is_not_reported_deleted_when_slow_clock_catches_up():
    subject = expiring()
    subject.skew = -5_000
    subject.wait(11.0)
    assert subject.value("k") is None
    subject.write("k", b"2")
    assert notified(subject.wait(6.0)) == []


@pytest.mark.parametrize("value", [b"2", None])
def test_key_changed_before_expiry_is_not_reported_again_at_old_expiry_time(value):
    subject = expiring()
    subject.write("k", value)
    assert notified(subject.wait(12.0)) == []


def test_key_that_reappears_after_clock_is_set_back_can_be_deleted_with_notification():
    subject = expiring()
    for skew in 20_000, 0:
        subject.skew = skew
        subject.wait(2.0)
    assert [entry.raw for entry in notified(subject.write("k", None))] == [None]
