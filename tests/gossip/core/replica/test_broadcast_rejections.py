"""Tests of which rejected entries are logged."""

from gossip.core.limits import Limits
from gossip.core.machine.effects import NoticeKind
from tests.support.core.core_harness import notices
from tests.support.core.frames import entry, row
from tests.support.core.member_table import deliver_rows, listening


def test_unreadable_membership_entry_is_counted_but_not_logged():
    subject = listening()
    effects = deliver_rows(subject, entry("x", 4, b"{}"))
    assert subject.refused == {"record": 1}
    assert notices(effects) == []


def test_new_member_that_does_not_fit_in_member_table_is_logged():
    subject = listening(limits=Limits(members=1))
    effects = deliver_rows(subject, row("x"))
    assert subject.refused == {"members-full": 1}
    assert [kind for kind, _ in notices(effects)] == [NoticeKind.INPUT_REFUSED]
