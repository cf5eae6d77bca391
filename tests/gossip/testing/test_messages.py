"""Messages, queries and tags through `gossip.services`, on the in-memory test node."""

import asyncio
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice, repeat, takewhile

import pytest

from gossip import services
from gossip.runtime.streams import listeners, watchers
from gossip.services import EntryFault, Gap, Message, Outgoing, SendRefused, WatchEnded
from gossip.signals import message_received, messages_missed
from gossip.testing import MemoryNode, memory_node
from tests.support.waiting import eventually

ME = "test-node"


@pytest.fixture(autouse=True)
def node() -> Iterator[MemoryNode]:
    with memory_node() as running:
        yield running


def nobody_listens() -> bool:
    return eventually(lambda: services.listener_counts().watching == 0)


async def test_areply_sends_reply_to_query_sender(node: MemoryNode) -> None:
    node.deliver("b", "sign", 1)
    await services.areply(Message("b", "sign", b"1", reply="answers"), 2)
    assert node.sent[-1] == Message(ME, "answers", b"2", "b")


def test_synchronous_listener_receives_messages_and_loss_notices_and_can_reply(
    node: MemoryNode,
) -> None:
    with services.listen("sign", wait=20) as messages:
        node.deliver("b", "other", 0)
        services.send("sign/own", [1])
        assert next(messages) == Message(ME, "sign/own", b"[1]")
        node.deliver_gap("b")
        node.deliver("b", "sign", {"n": 2}, query=True)
        gap, query = islice(messages, 2)
        assert gap == Gap("b")
        assert isinstance(query, Message)
        services.reply(query, query.data["n"])
    assert node.sent[-1] == Message(ME, query.reply or "", b"2", "b")
    assert list(messages) == []
    assert nobody_listens()


@pytest.mark.parametrize(
    ("call", "cause"),
    [
        (lambda: services.members("suspect"), "one of active, suspected.* not 'suspect'"),
        (lambda: services.members("role=signer"), "`status`"),
        (lambda: services.members("Active", tag="role"), "`status`"),
        (lambda: services.members(tag={"role": "signer"}), "mapping"),
        (lambda: services.history(limit=-1), "`limit`"),
        (lambda: services.listen("_reply/"), "for replies"),
        (lambda: services.ask("_reply/1", None), "for replies"),
    ],
)
def test_invalid_arguments_raise_entry_fault_that_explains_cause(
    call: Callable[[], object], cause: str
) -> None:
    with pytest.raises(EntryFault, match=cause):
        call()


def test_empty_status_or_topic_filter_matches_everything(node: MemoryNode) -> None:
    node.set_member("b", "suspected")
    assert len(services.members("")) == len(services.members("suspected")) == 1
    with services.listen(None, wait=20) as messages:
        services.send("any", None)
        assert next(messages).key == "any"


def leave_a_query_behind() -> None:
    """Send a message, a query that expires in 0.3 seconds, and a query that lasts 5 minutes."""
    services.send("job", None)
    services.ask("abandoned", None, wait=0.3).close()
    services.ask("wanted", None, wait=300).close()


@pytest.mark.slow
def test_sync_listener_skips_query_that_expired_while_queued() -> None:
    with services.listen(wait=20) as messages:
        leave_a_query_behind()
        assert next(messages).key == "job"
        time.sleep(0.4)  # Simulate slow work, during which the first query expires.
        wanted = next(messages)
    assert isinstance(wanted, Message)
    assert (wanted.topic, wanted.expired) == ("wanted", False)
    assert wanted.deadline == pytest.approx((time.time() + 300) * 1000, abs=20_000)


@pytest.mark.slow
async def test_async_listener_skips_query_that_expired_while_queued() -> None:
    async with services.alisten() as messages:
        await asyncio.to_thread(leave_a_query_behind)
        assert (await anext(messages)).key == "job"
        await asyncio.sleep(0.4)  # Simulate slow work, during which the first query expires.
        assert (await anext(messages)).key == "wanted"


@pytest.mark.slow
def test_closing_listener_unblocks_waiting_thread() -> None:
    messages = services.listen()
    with ThreadPoolExecutor() as pool:
        reading = pool.submit(list, messages)
        messages.close()
        assert reading.result(20) == []


def test_ask_yields_replies_from_active_recipients_until_timeout(node: MemoryNode) -> None:
    for name in "bcd":
        node.answer(name, "double", lambda query: query.data * 2)
    node.set_member("d", "suspected")
    with services.listen(wait=20) as bystander:
        replies = services.ask("double", 2, wait=0.01)
        assert [(reply.sender, reply.data) for reply in replies] == [("b", 4), ("c", 4)]
        assert [reply.sender for reply in services.ask("double", 2, to="c", wait=0.01)] == ["c"]
        with services.ask("double", 2, wait=300):
            services.send("last", None)
            heard = takewhile(lambda each: each.key != "last", bystander)
            assert {each.key for each in heard} == {"double"}
    assert nobody_listens()


def test_abandoned_or_rejected_ask_does_not_leak_listener(node: MemoryNode) -> None:
    node.answer("b", "ping", lambda _: "pong")
    node.set_member("c", "inactive")
    assert next(services.ask("ping", None, wait=300)).data == "pong"
    with pytest.raises(SendRefused, match="'c' has left"):
        services.ask("ping", None, to="c", wait=300)
    assert nobody_listens()


async def test_query_sent_to_one_member_ignores_replies_from_other_members(
    node: MemoryNode,
) -> None:
    node.set_member("b")
    async with services.aask("ping", None, to="b") as replies:
        for sender in "cb":
            node.deliver(sender, node.sent[0].reply or "", sender)
        assert (await anext(replies)).data == "b"


async def test_aask_can_be_iterated_without_async_with(node: MemoryNode) -> None:
    node.answer("b", "ping", lambda _: "pong")
    assert [reply.data async for reply in services.aask("ping", 1, wait=0.01)] == ["pong"]


@pytest.mark.parametrize(
    ("reason", "call"),
    [
        ("topic", lambda: services.send("", 1)),
        ("topic", lambda: services.send("x" * 513, 1)),
        ("topic", lambda: services.listen("\ud800")),
        ("value-json", lambda: services.send("a", float("nan"))),
        ("to", lambda: services.send("a", 1, to="")),
        ("to", lambda: services.send("a", 1, to="\ud800")),
        ("wait", lambda: services.ask("a", 1, wait=float("nan"))),
        ("wait", lambda: services.ask("a", 1, wait=301)),
        ("reply", lambda: services.reply(Message("b", "a", b"1"), 1)),
        ("batch-size", lambda: services.send_many(repeat(Outgoing("a", 1)))),
        ("batch-size", lambda: services.send_many([Outgoing("a", "x" * 120_000)] * 9)),
    ],
)
def test_invalid_input_sends_nothing(
    node: MemoryNode, reason: str, call: Callable[[], object]
) -> None:
    with pytest.raises(EntryFault) as fault:
        call()
    assert (fault.value.reason, node.sent) == (reason, [])


@pytest.mark.slow
async def test_listener_receives_burst_of_10000_messages_and_key_watch_still_works() -> None:
    async with services.alisten() as messages, services.watch() as changes:
        for start in range(0, 10_000, 500):
            numbers = range(start, start + 500)
            await services.asend_many(Outgoing(f"{n}", "x" * 1_000) for n in numbers)
        assert [(await anext(messages)).key for _ in range(10_000)] == [*map(str, range(10_000))]
        await services.aset("key", 1)
        assert (await anext(changes)).subject == "key"


def test_slow_listener_raises_watch_ended(
    node: MemoryNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(listeners, "MAX_QUEUED_BYTES", 5_000)
    messages = services.listen()
    for number in range(20):
        node.deliver("b", "a", number)
    with pytest.raises(WatchEnded, match="too slow"):
        next(messages)
    assert services.listener_counts().dropped == 1


async def test_listener_over_limit_raises_watch_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watchers, "WATCHERS", 1)
    async with services.alisten():
        with pytest.raises(services.WatchRefused, match=r"its limit of .* listeners"):
            await asyncio.to_thread(services.ask, "a", 1)


def test_exiting_nested_memory_node_discards_its_tags_and_fake_replies_and_messages(
    node: MemoryNode,
) -> None:
    services.tag("role", "signer", ttl=600)
    with memory_node():
        services.tag("role", "other")
        services.tag("zone", "a")
        node.answer("b", "ping", lambda _: 1)
        services.send("a", 1)
    assert (services.tags(), node.sent) == ({"role": "signer"}, [])
    node.set_member("b")
    assert list(services.ask("ping", 1, wait=0.01)) == []


async def test_member_tag_change_notifies_watchers_and_matches_tag_filter(node: MemoryNode) -> None:
    node.set_member("b")
    node.set_member("c")
    async with services.watch() as changes:
        node.set_member("b", tags={"role": "signer"})
        change = await anext(changes)
    assert (change.kind, change.tags) == ("peer_updated", {"role": "signer"})
    assert [view.record.node_id for view in await services.amembers(tag="role=signer")] == ["b"]


@pytest.fixture
def heard() -> Iterator[list[object]]:
    """Connect a synchronous receiver that replies, and async receivers that record their input."""
    heard: list[object] = []

    def double(message, **_):
        services.reply(message, message.data * 2)

    async def record(message=None, node_id=None, **_):
        heard.append(message.data if message else node_id)

    pairs = [(message_received, double), (message_received, record), (messages_missed, record)]
    for signal, receiver in pairs:
        signal.connect(receiver)
    yield heard
    for signal, receiver in pairs:
        signal.disconnect(receiver)


def test_deliver_calls_signal_receivers_before_returning(node: MemoryNode, heard) -> None:
    node.deliver("b", "double", 21, query=True)
    node.deliver("b", "_reply/1", "only for the caller of ask()")
    node.deliver_gap("b")
    assert heard == [21, "b"]
    assert [(each.to, each.data) for each in node.sent] == [("b", 42)]


async def test_deliver_calls_signal_receivers_in_async_test(node: MemoryNode, heard) -> None:
    node.deliver("b", "double", 21, query=True)
    assert heard == [21]
    assert [each.data for each in node.sent] == [42]


@pytest.mark.usefixtures("heard")
def test_deliver_raises_exception_of_signal_receiver(node: MemoryNode) -> None:
    with pytest.raises(TypeError, match="NoneType"):
        node.deliver("b", "double", None, query=True)
