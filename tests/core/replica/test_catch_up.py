"""A new node among peers that a simulated cluster does not have: legacy nodes, and a balancer."""

from gossip.core.effects import Effect, StoreSyncStatus
from gossip.core.events import DialFailed, Started, SyncStatusStored
from gossip.core.replica.bootstrap import SEARCH
from gossip.core.replica.catch_up import CATCH_UP_TIMEOUT
from gossip.core.replica.conditions import Absent
from gossip.core.replica.sync_status import NEW
from tests.support.core import BOOTSTRAP, Subject, commits, dials, replies
from tests.support.frames import WALL, exchange, join, root
from tests.support.legacy import STATE, alive, answer, counting, fetches, keys, state


def new() -> Subject:
    subject = Subject(started=False, bootstrap=(BOOTSTRAP,))
    subject.handle(Started(WALL, sync_status=NEW))
    return subject


def store(subject: Subject, effects: list[Effect]) -> None:
    """Report the standings of these effects as durable."""
    for effect in effects:
        if isinstance(effect, StoreSyncStatus):
            subject.handle(SyncStatusStored(effect.sync_status))


def meet(subject: Subject, link: int, node_id: str, said: dict[str, object]) -> None:
    """Let the bootstrap URL lead to a native node with this root."""
    subject.reach(link, BOOTSTRAP)
    frame = join(node_id)
    frame["data"]["root"] = said
    subject.receive(link, frame)


def test_a_new_node_takes_plain_writes_and_judges_no_condition() -> None:
    subject = new()
    assert commits(subject.begin("k", b"1")[1])
    [reply] = replies(subject.begin("other", b"1", Absent())[1])
    assert reply.refused == "behind"


def test_a_new_node_is_complete_once_it_has_stored_the_state_of_a_legacy_node() -> None:
    subject = new()
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    subject.legacy(1, "p")
    assert fetches(subject.wait(0.3)) == [STATE]
    effects = answer(subject, state(*keys(3), count=3))
    assert (subject.value("k2"), subject.node.catching_up) == (b"1", True)
    store(subject, effects)
    assert (subject.node.catching_up, subject.reasons()) == (False, ())


def test_a_new_node_reads_every_legacy_node_that_it_knows_of() -> None:
    subject = new()
    subject.legacy(1, "p")
    subject.wait(0.3)
    store(subject, answer(subject, state(*keys(3), count=3)))
    assert not subject.node.ready
    subject.legacy(2, "q")
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    url = STATE.replace("//p.", "//q.")
    assert url in fetches(subject.wait(1.0))
    store(subject, answer(subject, None, url=url) + subject.wait(1.0))
    assert not subject.node.ready
    assert url in fetches(subject.wait(11.0))
    store(subject, answer(subject, state(*keys(1, "other"), count=1, node_id="q"), url=url))
    assert (subject.node.ready, subject.value("k0"), subject.value("other0")) == (True, b"1", b"1")


def test_an_unreadable_legacy_node_holds_a_new_node_up_for_a_minute() -> None:
    subject = new()
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    subject.legacy(1, "p")
    for _ in range(0, int(CATCH_UP_TIMEOUT) + 5, 5):
        assert subject.node.catching_up
        if fetches(alive(subject, 5, 3)):
            answer(subject, None)
    assert not subject.node.catching_up
    assert subject.reasons()[0].startswith("behind: ")
    assert fetches(alive(subject, 15, 3)) == [STATE]
    store(subject, answer(subject, state(*keys(3), count=3)))
    assert subject.node.overview(subject.now).complete


def test_two_newcomers_behind_a_balancer_do_not_make_each_other_complete() -> None:
    subject = new()
    meet(subject, 1, "newcomer", root(0, 0) | {"stage": "searching"})
    assert dials(subject.wait(0.3)) == [BOOTSTRAP]
    meet(subject, 2, "older", root(1_000))
    subject.wait(2 * SEARCH)
    assert subject.reasons() == ("catching-up: this node has 0 of 1000 entries",)


def test_a_peer_that_asks_for_hand_overs_again_and_again_gets_one_pull() -> None:
    subject = Subject()
    subject.joined(1, "a")
    for _ in range(5):
        subject.receive(1, exchange("a", "root", root=root(1), answer=True, leaving=True))
        subject.wait(6.0)
    assert subject.node.stats.pulls == 1


def test_a_legacy_node_that_stays_unreadable_does_not_keep_a_new_node_behind() -> None:
    subject = new()
    subject.handle(DialFailed(BOOTSTRAP, refused=True))
    subject.legacy(1, "p")
    subject.legacy(2, "q")
    subject.wait(0.3)
    answer(subject, state(*keys(3), count=3))
    for _ in range(0, int(CATCH_UP_TIMEOUT) + 15, 5):
        subject.receive(2, counting(1, "q"))
        effects = answer(subject, None, url=STATE.replace("//p.", "//q.")) + alive(subject, 5, 3)
        store(subject, effects)
    assert subject.node.stale is None
    assert subject.reasons()[0].startswith("fetch: q: ")
