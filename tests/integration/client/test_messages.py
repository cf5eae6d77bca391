"""Tests tags, messages and queries with both clients, against two real nodes."""

from itertools import islice
from uuid import uuid4

import pytest

from gossipnode.client import (
    AnswerLost,
    BadRequest,
    Client,
    Gap,
    MemberMissing,
    Message,
    Unreachable,
)
from tests.support.clients.both_clients import Connect, Waited
from tests.support.network.closed_port import CLOSED
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.shared_node import url
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

DEAD = f"http://127.0.0.1:{CLOSED}"


def heard(item: Message | Gap) -> Message:
    assert isinstance(item, Message)
    return item


def test_tag_is_set_on_first_configured_node_and_appears_in_member_watch(
    cluster: Cluster, connect: Connect
) -> None:
    first, second = map(url, cluster)
    one, other = connect([first, second]), connect(second)
    eventually(lambda: other.members(tag="role") == [])
    changes = other.watch_members(current=True)
    assert [member.tags for member in islice(changes, 2)] == [{}, {}]

    one.tag("role", "a=b, ü&c", ttl=60)
    assert (one.tags(), other.tags()) == ({"role": "a=b, ü&c"}, {})
    changed = next(changes)
    assert (changed.node_id, changed.tags) == (one.members()[0].node_id, one.tags())
    assert [each.node_id for each in other.members(tag="role=a=b, ü&c")] == [changed.node_id]
    assert other.members(tag=["role", "zone"]) == []
    one.untag("role")
    one.untag("role")
    assert next(changes).tags == {}

    with pytest.raises(Unreachable):
        connect([DEAD, second], retries=0).tag("role", "elsewhere")
    assert other.tags() == {}


def test_listener_receives_messages_sent_before_first_iteration(
    cluster: Cluster, connect: Connect
) -> None:
    first, second = (node.client.node_id() for node in cluster)
    sender = connect([DEAD, url(cluster.nodes[0])])
    messages = connect([DEAD, url(cluster.nodes[1])]).listen("news/")
    sender.send("other", 0)
    sender.send("news/a", None)
    sender.send_many(("news/b", number) for number in range(1_000))
    assert next(messages) == Message(first, "news/a", None)
    assert [heard(each).value for each in islice(messages, 1_000)] == list(range(1_000))
    sender.send("news/c", "mine", to=first)
    sender.send("news/c", {"for": "you"}, to=second)
    assert next(messages) == Message(first, "news/c", {"for": "you"}, to=second)


def test_reply_is_sent_through_node_that_delivered_query(
    cluster: Cluster, connect: Connect
) -> None:
    first, second = map(url, cluster)
    service = connect([second, first])
    queries = service.listen("double")
    # Simulate a failover, so that the client prefers its second URL. The reply must still go
    # through the node that delivered the query.
    getattr(service, "_client", service)._nodes.prefer(1)
    replies = connect(first).ask("double", 21, wait=1)
    query = heard(next(queries))
    service.reply(query, query.value * 2)
    expected = [(cluster.nodes[1].client.node_id(), 42)]
    assert [(reply.sender, reply.value) for reply in replies] == expected


def test_100_open_queries_do_not_exhaust_connection_pool(
    cluster: Cluster, connect: Connect
) -> None:
    client = connect(url(cluster.nodes[0]), retries=0)
    queries = client.listen("open")
    # 100 queries and the listener need one connection more than httpx2 allows by default.
    asked = [client.ask("open", number, wait=60) for number in range(100)]
    client.reply(heard(next(queries)), "first")
    assert next(asked[0]).value == "first"


def test_invalid_message_query_or_tag_raises_immediately(
    cluster: Cluster, connect: Connect
) -> None:
    client = connect(url(cluster.nodes[0]))
    for call in (client.send, client.ask):
        with pytest.raises(MemberMissing):
            call("topic", 1, to="nobody")
        for topic, value, to in (("", 1, None), ("t", "x" * 131_072, None), ("t", 1, "")):
            with pytest.raises(BadRequest):
                call(topic, value, to=to)
    for wait in (-1, 301, float("inf")):
        with pytest.raises(BadRequest):
            client.ask("topic", 1, wait=wait)
    with pytest.raises(BadRequest, match="isn't a query"):
        client.reply(Message("somebody", "topic", 1), 2)
    for name, value in (("", "v"), ("a b", "v"), ("..", "v"), ("long", "x" * 1_024)):
        with pytest.raises(BadRequest):
            client.tag(name, value)
    with pytest.raises(Unreachable):
        connect(DEAD, retries=0).listen()


def test_listener_fails_over_from_frozen_node_but_sender_does_not_resend_message(
    cluster: Cluster, connect: Connect
) -> None:
    frozen, well = cluster
    urls = list(map(url, cluster))
    # The frozen node sends the first message when it resumes, which may be during the next test.
    topic = uuid4().hex
    moving, witness = connect(urls).listen(topic), connect(urls[1]).listen(topic)
    with frozen.paused():
        with pytest.raises(AnswerLost, match="the message may have been sent"):
            connect(urls, timeout=3).send(topic, "once")
        assert next(moving) == Gap()
        connect(urls[1]).send(topic, "next")
        assert next(moving) == next(witness) == Message(well.client.node_id(), topic, "next")


def test_node_crash_makes_listeners_report_gap_and_queries_fail(cluster: Cluster) -> None:
    node = cluster.nodes[0]
    blocking, waited = Client(url(node)), Waited(url(node))
    listeners = [client.listen("crash") for client in (blocking, waited)]
    queries = [client.ask("unheard", 1, wait=60) for client in (blocking, waited)]
    node.kill()
    for replies in queries:
        with pytest.raises(AnswerLost, match="replies may be missing"):
            next(replies)
    node.bring_up()
    assert [next(each) for each in listeners] == [Gap(), Gap()]
    blocking.send("crash", "over")
    assert [heard(next(each)).value for each in listeners] == ["over", "over"]
    blocking.close()
    waited.close()
