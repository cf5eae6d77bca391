"""The warning about another member that announces this node's public URL."""

from gossip.core.machine.effects import NoticeKind
from tests.support.core.core_harness import notices
from tests.support.core.frames import record, row
from tests.support.core.member_table import deliver_rows, listening, quiet, suspicion

URL = "ws://me.example:3001/ws"
WARNING = NoticeKind.SHARED_URL, "copy"


def is_reported(subject):
    return any(f"{URL}, is also announced by" in reason for reason in subject.reasons())


def test_connected_member_with_same_url_is_reported_immediately_and_logged_once():
    subject = quiet()
    subject.joined(1, "copy", gossip_endpoint=URL)
    assert is_reported(subject)
    assert notices(subject.wait(5.0)).count(WARNING) == 1


def test_unconnected_member_with_same_url_is_reported_after_one_minute():
    subject = listening()
    deliver_rows(subject, row(record("copy", gossip_endpoint=URL)))
    assert WARNING not in notices(subject.wait(59.0))
    assert not is_reported(subject)
    assert WARNING in notices(subject.wait(3.0))
    assert is_reported(subject)


def test_suspected_member_with_same_url_is_not_reported():
    subject = listening()
    crashed = record("copy", gossip_endpoint=URL)
    deliver_rows(subject, suspicion(crashed, until=subject.wall + 100_000))
    assert WARNING not in notices(subject.wait(62.0))


def test_shared_localhost_url_is_not_reported():
    url = "ws://localhost:3001/ws"
    subject = quiet(gossip_endpoint=url)
    subject.joined(1, "copy", gossip_endpoint=url)
    assert WARNING not in notices(subject.wait(2.0))
