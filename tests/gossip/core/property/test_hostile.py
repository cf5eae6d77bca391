"""Nothing that a peer sends makes the core raise an exception or send an invalid frame.

`Subject` checks every frame that the node sends: its size, its JSON, and that the link is open.
"""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.core.limits import Limits
from gossip.core.machine.events import LinkBlocked, LinkId, LinkWritable
from tests.support.core.core_harness import Subject
from tests.support.core.frames import join
from tests.support.fuzzing.strategies import received

pytestmark = pytest.mark.slow

_LINKS = (1, 2, 3, 4, 5)
"""The link IDs. Links 1 and 5 have native peers, and 2 has a legacy peer. The node opened link 3.
Link 4 is an incoming connection that hasn't joined."""

_step = st.one_of(
    st.tuples(st.sampled_from(_LINKS), received),
    st.tuples(st.sampled_from(_LINKS), st.sampled_from(["block", "unblock", "lose"])),
    st.tuples(st.just(0), st.floats(0.001, 40.0)),
)


def joined(subject: Subject, link: int, peer: str) -> None:
    # Use a fixed message ID. It decides between duplicate links, so two nodes behave identically
    # only if they receive the same IDs.
    subject.accept(link)
    subject.receive(link, join(peer) | {"timestamp": subject.wall, "messageId": f"join-{peer}"})


def subject() -> Subject:
    subject = Subject(
        bootstrap=("ws://boot.example/ws",),
        limits=Limits(faults=8, members=4, links=8, slice_entries=2),
    )
    joined(subject, 1, "a")
    subject.legacy(2, "p")
    subject.reach(3, "ws://boot.example/ws")
    subject.accept(4)
    joined(subject, 5, "b")
    return subject


def play(subject: Subject, link: int, what: str | bytes | float) -> None:
    match what:
        case float():
            subject.wait(what)
        case "block":
            subject.handle(LinkBlocked(LinkId(link)))
        case "unblock":
            subject.handle(LinkWritable(LinkId(link)))
        case "lose":
            subject.lose(link)
        case _:
            subject.receive(link, what)


@given(st.lists(_step, max_size=25))
def test_node_survives_arbitrary_input_from_peers(
    steps: list[tuple[int, str | bytes | float]],
) -> None:
    node = subject()
    for link, what in steps:
        play(node, link, what)
    node.wait(20.0)
    assert len(node.node.members()) <= 4
    assert set(node.statuses().values()) <= {"active", "suspected", "inactive", "lost"}


@given(st.lists(st.tuples(st.sampled_from(_LINKS), received), max_size=25))
def test_same_seed_and_events_produce_same_effects(
    frames: list[tuple[int, str | bytes]],
) -> None:
    first, second = subject(), subject()
    for link, frame in frames:
        assert first.receive(link, frame) == second.receive(link, frame)
    assert first.wait(20.0) == second.wait(20.0)
