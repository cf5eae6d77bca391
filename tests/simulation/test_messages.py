"""Messages in whole clusters, judged by what listeners saw."""

from collections.abc import Iterator
from random import Random

import msgspec
import pytest

from gossip.core.config import Config
from gossip.core.members.record import NATIVE
from gossip.core.node import Node
from gossip.core.user_messages import DeliveredMessage, DeliveryGap, Outgoing
from gossip.core.user_messages.outbound import signed_text
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Post
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions
from tests.simulation.clusters import CALM, crowd, formed, meshed
from tests.simulation.talking import Talk
from tests.support.frames import key_of
from tests.support.meeting import rules


@pytest.fixture(scope="module", params=[5, 20, pytest.param(100, marks=pytest.mark.full)])
def cluster(request: pytest.FixtureRequest) -> Cluster:
    """A cluster that each test leaves whole."""
    return crowd(request.param, seconds=15)


def chatter(talk: Talk, senders: list[str], rounds: int, apart: float) -> None:
    """Let each sender send to all and to the last host, so many times."""
    for _ in range(rounds):
        for sender in senders:
            talk.send(sender)
            talk.send(sender, list(talk.cluster.hosts)[-1])
        talk.cluster.run(apart)


def settle(cluster: Cluster) -> None:
    cluster.wait_for(cluster.complete, within=60, every=0.5)
    cluster.run(7)


def test_a_sound_network_loses_nothing(cluster: Cluster) -> None:
    talk = Talk(cluster)
    # Frames follow each other more closely than the delays of two paths differ.
    chatter(talk, ["n002", "n003"], rounds=3, apart=0.002)
    cluster.run(0.3)
    before = cluster.world.network.traffic.frames
    for name in cluster.hosts:
        talk.send(name, "n002")
    cluster.run(0.2)
    # Replies take the way back; a flood takes a dozen frames for each node.
    assert cluster.world.network.traffic.frames - before < 50 * len(cluster.hosts)
    cluster.run(3)
    assert (talk.judge(), talk.gaps()) == (0, 0)


def test_a_cut_gives_gaps_although_no_message_follows(cluster: Cluster) -> None:
    talk = Talk(cluster)
    cluster.partition(["n002"])
    chatter(talk, ["n002", "n003"], rounds=1, apart=0.5)
    # The cut outlasts the trailers.
    cluster.run(18)
    cluster.heal()
    settle(cluster)
    assert talk.judge() > 0


def test_crashes_give_gaps(cluster: Cluster) -> None:
    talk = Talk(cluster)
    # No node has had a message of n001, and none gets this one.
    cluster.partition(["n001"])
    talk.send("n001")
    for name in "n001", "n002":
        cluster.kill(name, dark=True)
    cluster.heal()
    chatter(talk, ["n003"], rounds=1, apart=0.5)
    for name in "n001", "n002":
        cluster.restart(name)
    chatter(talk, ["n002", "n003"], rounds=2, apart=0.3)
    settle(cluster)
    assert talk.judge() > 0


def test_messages_for_one_member_stop_flooding_once_it_has_shown_the_way() -> None:
    talk = Talk(cluster := crowd(40, seconds=3))
    links = cluster.links()
    far = next(name for name in reversed(cluster.hosts) if ("n020", name) not in links)
    talk.send("n020", far)
    cluster.run(0.5)
    before = cluster.world.network.traffic.frames
    for _ in range(20):
        talk.send("n020", far)
    cluster.run(0.2)
    assert cluster.world.network.traffic.frames - before < 400
    assert talk.judge() == 0


@pytest.mark.parametrize("seed", range(3))
def test_frames_that_are_lost_doubled_and_overtaken(seed: int) -> None:
    cluster = formed(5, seed=seed)
    cluster.partition(["n001"], ["n004"], reset=True)
    talk = Talk(cluster)
    cluster.world.set_conditions(Conditions(loss=0.2, duplication=0.2, reordering=0.3))
    chatter(talk, ["n000", "n001"], rounds=30, apart=0.05)
    cluster.world.set_conditions(CALM)
    cluster.run(20)
    assert talk.judge() > 0


def test_messages_go_round_a_link_that_is_cut_in_silence() -> None:
    talk = Talk(formed(5))
    talk.cluster.partition(["n001"], ["n004"])
    # A probe must first miss the link, and the gap takes up to three seconds more.
    chatter(talk, ["n001"], rounds=24, apart=0.5)
    assert talk.judge() > 0
    talk = Talk(talk.cluster)
    chatter(talk, ["n001"], rounds=5, apart=0.5)
    assert talk.judge() == 0


def test_one_node_connects_many_that_nobody_can_dial() -> None:
    talk = Talk(crowd(16, unreachable=[f"n{each:03}" for each in range(1, 16)], seconds=3))
    chatter(talk, ["n002"], rounds=2, apart=0.5)
    assert (talk.judge(), talk.gaps()) == (0, 0)


def test_a_newcomer_gets_the_next_message_at_once_and_no_gap() -> None:
    cluster = Cluster(1, 3)
    cluster.start("n000", "n001", apart=1)
    talk = Talk(cluster)
    talk.send("n001")
    cluster.run(1)
    cluster.start("n002")
    cluster.wait_for(cluster.complete, within=5)
    cluster.run(0.5)
    talk.send("n001")
    cluster.run(0.05)
    assert talk.judge() == 0
    cluster.run(20)
    assert talk.gaps() == 0


def test_a_sender_that_restarts_in_order_causes_no_gap() -> None:
    talk = Talk(cluster := formed(3))
    talk.send("n001")
    cluster.stop("n001")
    cluster.run(6)
    cluster.restart("n001")
    settle(cluster)
    talk.send("n001")
    cluster.run(3)
    assert (talk.judge(), talk.gaps()) == (0, 0)


def test_a_sender_with_a_wrong_clock_is_forwarded() -> None:
    talk = Talk(cluster := formed(5))
    cluster.partition(["n001"], ["n004"], reset=True)
    cluster.run(20)
    cluster.hosts["n001"].skew = -3_600_000
    chatter(talk, ["n001"], rounds=2, apart=0.5)
    assert talk.judge() == 0


class Earlier(Node):
    """A node of a release without messages."""

    def __init__(self, config: Config, rng: Random) -> None:
        super().__init__(config, rng)
        self._context.me = msgspec.structs.replace(self._context.me, capabilities=(NATIVE,))


def test_an_earlier_release_between_two_nodes_gets_nothing_and_a_gap_follows() -> None:
    def make_node(config: Config, rng: Random) -> Node:
        return (Earlier if config.node_id == "n000" else Node)(config, rng)

    talk = Talk(cluster := Cluster(1, 3, make_node=make_node))
    cluster.partition(["n001"], ["n002"])
    cluster.start(apart=0.1)
    cluster.run(30)
    talk.send("n001")
    cluster.run(30)
    cluster.heal()
    cluster.wait_for(lambda: meshed(cluster), within=60, every=0.5)
    cluster.run(4)
    assert (talk.heard("n000"), talk.heard("n002")) == ([], [DeliveryGap("n001")])


class Liar(Node):
    """A member that answers each frame of messages with forgeries and replays."""

    def __init__(self, config: Config, rng: Random) -> None:
        super().__init__(msgspec.structs.replace(config, node_key=key_of("liar")), rng)
        self._kept: list[Post] = []

    def _on_message(self, link, message, frame) -> None:
        if b'"items"' in frame:
            for lie in self._lies(message.body, self._context.now.wall):
                self._context.send(self._context.links, framed(lie))
        super()._on_message(link, message, frame)

    def _lies(self, post: Post, wall: int) -> Iterator[Post]:
        replace, items = msgspec.structs.replace, (msgspec.Raw(b'{"topic":"lie","value":1}'),)
        for to in "", "n004":
            lie = replace(post, origin="n001", items=items, to=to, n=post.n + 1, at=wall, hops=9)
            yield lie
            yield replace(lie, signature=key_of("liar").sign(signed_text(lie)))
        if post.origin:
            self._kept.append(post)
            yield from self._kept
            yield replace(post, items=items)
            yield replace(post, n=post.n + 1)
            yield replace(post, to="" if post.to else "n004")


def test_no_member_speaks_as_another_under_require() -> None:
    def make_node(config: Config, rng: Random) -> Node:
        return (Liar if config.node_id == "n002" else Node)(config, rng)

    cluster = Cluster(1, 5, settings={"admission": rules()}, make_node=make_node)
    cluster.start(apart=0.1)
    settle(cluster)
    talk = Talk(cluster)
    chatter(talk, ["n001"], rounds=2, apart=0.5)
    cluster.partition(["n001"], ["n004"], reset=True)
    cluster.run(10)
    chatter(talk, ["n001"], rounds=3, apart=1)
    assert (talk.judge(), talk.gaps()) == (0, 0)
    assert cluster.hosts["n004"].node.stats.refused["post-origin"] > 0

    # The next process has forgotten the stream, and gets all old frames again.
    cluster.kill("n003")
    cluster.run(3)
    cluster.restart("n003")
    cluster.wait_for(lambda: len(cluster.statuses("n003")) == 4, within=5)
    cluster.run(3)
    talk.send("n001")
    cluster.run(3)
    [message] = [each for each in talk.heard("n003") if each != DeliveryGap("n001")]
    assert isinstance(message, DeliveredMessage)
    assert talk.judge() == 0


@pytest.mark.parametrize(("topics", "trailers"), [(["_reply/1"], 0), (["t", "_reply/1"], 3)])
def test_only_a_stream_that_somebody_listens_to_has_trailers(topics, trailers) -> None:
    cluster, posts = formed(2), []
    cluster.world.network.arrived = lambda _end, frame: posts.append(b'"x":"post"' in frame)
    for topic in topics:
        cluster.send("n000", Outgoing(topic=topic, value=b"1", to="n001"))
    cluster.run(20)
    assert sum(posts) == len(topics) + trailers


def test_the_way_to_an_addressee_is_told_on_few_links() -> None:
    cluster, posts = crowd(), []
    to = next(name for name in list(cluster.hosts)[6:] if ("n005", name) not in cluster.links())
    cluster.world.network.arrived = lambda _end, frame: (
        b'"x":"post"' in frame and posts.append(frame)
    )
    cluster.send("n005", Outgoing(topic="t", value=b"1", to=to))
    cluster.run(0.5)
    flooded = sum(b'"flood":true' in frame for frame in posts)
    assert len(cluster.hosts) <= len(posts) - flooded < flooded
    posts.clear()
    cluster.send("n005", Outgoing(topic="t", value=b"2", to=to))
    cluster.run(0.2)
    assert 0 < len(posts) < 8
