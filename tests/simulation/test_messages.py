"""Application messages in simulated clusters, checked against what the listeners received."""

from collections.abc import Iterator
from random import Random

import msgspec
import pytest

from gossip.core.machine.config import Config
from gossip.core.machine.message_items import DeliveredMessage, DeliveryGap, Outgoing
from gossip.core.node import Node
from gossip.core.user_messages.outbound import signed_text
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Post
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions
from tests.simulation.clusters import CALM, crowd, formed
from tests.simulation.talking import Talk
from tests.support.core.core_handshake import rules
from tests.support.core.frames import key_of


@pytest.fixture(scope="module", params=[5, 20, pytest.param(100, marks=pytest.mark.full)])
def cluster(request: pytest.FixtureRequest) -> Cluster:
    """A shared cluster. Each test must leave all of its nodes running and connected."""
    return crowd(request.param, seconds=15)


def chatter(talk: Talk, senders: list[str], rounds: int, apart: float) -> None:
    """In each round, make every sender broadcast a message and send one to the last host."""
    for _ in range(rounds):
        for sender in senders:
            talk.send(sender)
            talk.send(sender, list(talk.cluster.hosts)[-1])
        talk.cluster.run(apart)


def settle(cluster: Cluster) -> None:
    cluster.wait_for(cluster.complete, within=60, every=0.5)
    cluster.run(7)


def test_no_messages_are_lost_on_healthy_network(cluster: Cluster) -> None:
    talk = Talk(cluster)
    # Send faster than the latencies of different paths vary, so that frames can overtake.
    chatter(talk, ["n002", "n003"], rounds=3, apart=0.002)
    cluster.run(0.3)
    before = cluster.world.network.traffic.frames
    for name in cluster.hosts:
        talk.send(name, "n002")
    cluster.run(0.2)
    # Messages to n002 should follow the routes that its broadcasts established. Flooding one would
    # take a dozen frames per node.
    assert cluster.world.network.traffic.frames - before < 50 * len(cluster.hosts)
    cluster.run(3)
    assert (talk.judge(), talk.gaps()) == (0, 0)


def test_gap_is_reported_after_partition_even_if_sender_stays_idle(cluster: Cluster) -> None:
    talk = Talk(cluster)
    cluster.partition(["n002"])
    chatter(talk, ["n002", "n003"], rounds=1, apart=0.5)
    # Keep the partition until the last empty frame, which follows after 16 s, is lost too.
    cluster.run(18)
    cluster.heal()
    settle(cluster)
    assert talk.judge() > 0


def test_messages_lost_in_crashes_are_reported_as_gaps(cluster: Cluster) -> None:
    talk = Talk(cluster)
    # Lose the first message that n001 ever sends, so that no node knows of its sequence.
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


def test_direct_messages_stop_flooding_once_route_is_known() -> None:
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
def test_messages_stay_ordered_and_unique_despite_loss_duplication_and_reordering(
    seed: int,
) -> None:
    cluster = formed(5, seed=seed)
    cluster.partition(["n001"], ["n004"], reset=True)
    talk = Talk(cluster)
    cluster.world.set_conditions(Conditions(loss=0.2, duplication=0.2, reordering=0.3))
    chatter(talk, ["n000", "n001"], rounds=30, apart=0.05)
    cluster.world.set_conditions(CALM)
    cluster.run(20)
    assert talk.judge() > 0


def test_messages_are_rerouted_around_silently_broken_connection() -> None:
    talk = Talk(formed(5))
    talk.cluster.partition(["n001"], ["n004"])
    # A probe must first detect the dead connection. Reporting the gap takes up to 3 s more.
    chatter(talk, ["n001"], rounds=24, apart=0.5)
    assert talk.judge() > 0
    talk = Talk(talk.cluster)
    chatter(talk, ["n001"], rounds=5, apart=0.5)
    assert talk.judge() == 0


def test_one_public_node_relays_messages_between_nodes_behind_nat() -> None:
    talk = Talk(crowd(16, unreachable=[f"n{each:03}" for each in range(1, 16)], seconds=3))
    chatter(talk, ["n002"], rounds=2, apart=0.5)
    assert (talk.judge(), talk.gaps()) == (0, 0)


def test_new_node_receives_next_message_immediately_without_gap() -> None:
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


def test_graceful_sender_restart_causes_no_gap() -> None:
    talk = Talk(cluster := formed(3))
    talk.send("n001")
    cluster.stop("n001")
    cluster.run(6)
    cluster.restart("n001")
    settle(cluster)
    talk.send("n001")
    cluster.run(3)
    assert (talk.judge(), talk.gaps()) == (0, 0)


def test_messages_from_sender_with_wrong_clock_are_forwarded() -> None:
    talk = Talk(cluster := formed(5))
    cluster.partition(["n001"], ["n004"], reset=True)
    cluster.run(20)
    cluster.hosts["n001"].skew = -3_600_000
    chatter(talk, ["n001"], rounds=2, apart=0.5)
    assert talk.judge() == 0


class Liar(Node):
    """A member that responds to each application message by sending forged and replayed frames."""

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


def test_forged_and_replayed_messages_are_rejected_when_admission_is_required() -> None:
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

    # After a restart, n003 has forgotten the sequence numbers, and the liar replays all the old
    # frames to it.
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
def test_replies_alone_do_not_trigger_loss_detection_frames(topics, trailers) -> None:
    cluster, posts = formed(2), []
    cluster.world.network.arrived = lambda _end, frame: posts.append(b'"x":"post"' in frame)
    for topic in topics:
        cluster.send("n000", Outgoing(topic=topic, value=b"1", to="n001"))
    cluster.run(20)
    assert sum(posts) == len(topics) + trailers


def test_route_announcement_uses_fewer_frames_than_flooding() -> None:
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
