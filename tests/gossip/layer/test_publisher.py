"""The publisher, tested with an in-memory node and an in-memory channel layer."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import msgpack
import pytest
from channels.layers import InMemoryChannelLayer
from structlog.testing import capture_logs

from gossip import services
from gossip.conf import load
from gossip.layer import Position, entries_group, messages_group, publisher
from gossip.layer.groups import ENTRIES, MEMBERS, group_name, message_of
from gossip.runtime.streams import watch
from gossip.services import Change, ChangeKind
from gossip.testing import memory_node
from gossip.texts.console_messages import describe
from tests.support.fakes.loop_clock import advance_clock
from tests.support.waiting import DEADLINE, until


class Layer(InMemoryChannelLayer):
    """A channel layer with one consumer of entries. `group_send()` blocks until `open` is set."""

    def __init__(self) -> None:
        super().__init__(capacity=3)
        self.open = asyncio.Event()
        self.open.set()
        self.waiting = 0
        self.sent: list[dict[str, Any]] = []
        self.publishing: asyncio.Task[None]
        self._position = Position()

    async def group_send(self, group: str, message: dict[str, Any]) -> None:
        self.waiting += 1
        try:
            await self.open.wait()
        finally:
            self.waiting -= 1
        await super().group_send(group, message)
        self.sent.append(message)

    async def heard(self) -> tuple[bool, list[str]]:
        """Receive the next message. Return whether there was a gap before it, and its keys."""
        message = await asyncio.wait_for(self.receive("consumer"), DEADLINE)
        keys = [change["key"] for change in json.loads(message["changes"])]
        return self._position.missed(message), keys

    async def hang(self) -> None:
        """Block the layer, write the key `first`, and wait until the publisher is stuck sending."""
        self.open.clear()
        await services.aset("first", 1)
        await until(lambda: self.waiting == 1)


@pytest.fixture
async def layer(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Layer]:
    monkeypatch.setattr(publisher, "RETRY_DELAY", 0.001)
    for name in ("SEND_TIMEOUT", "HEARTBEAT_SOON", "HEARTBEAT"):
        monkeypatch.setattr(publisher, name, 10 * DEADLINE)
    with memory_node():
        layer = Layer()
        await layer.group_add(await entries_group(), "consumer")
        layer.publishing = asyncio.create_task(publisher.publish(layer, ("",)))
        assert await layer.heard() == (True, [])
        await until(lambda: len(layer.sent) == 2)
        yield layer
        layer.publishing.cancel()
        await asyncio.wait((layer.publishing,))


async def test_queued_changes_are_batched_into_size_limited_messages(layer: Layer) -> None:
    await layer.hang()
    for key in "abcde":
        await services.aset(key, "x" * 100_000)
    layer.open.set()
    assert [await layer.heard() for _ in range(3)] == [
        (False, ["first"]),
        (False, ["a", "b", "c"]),
        (False, ["d", "e"]),
    ]


async def test_consumer_detects_gap_when_publisher_falls_behind(layer: Layer) -> None:
    await layer.hang()
    for number in range(watch.MAX_QUEUED_BYTES // 100_000 + 1):
        await services.aset(f"k{number}", "x" * 100_000)
    layer.open.set()
    assert [await layer.heard() for _ in range(2)] == [(False, ["first"]), (True, [])]
    assert services.watch_counts() == services.WatchCounts(0, 0, 0)


async def test_timed_out_message_is_not_retried_and_consumer_detects_gap(
    layer: Layer, monkeypatch: pytest.MonkeyPatch
) -> None:
    await layer.hang()
    monkeypatch.setattr(publisher, "HEARTBEAT_SOON", 0.01)
    with capture_logs() as logged:
        advance_clock(publisher.SEND_TIMEOUT)
        await until(lambda: any(each["event"] == "publishing_failing" for each in logged))
    layer.open.set()
    assert await layer.heard() == (True, [])


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (OSError("Error 111 connecting with top-secret"), "Connection refused."),
        (KeyError("top-secret"), "KeyError."),
    ],
)
async def test_warning_keeps_text_of_layer_error_out_of_its_sentence(
    layer, monkeypatch, settings, error, cause
):
    settings.GOSSIP = replace(settings.GOSSIP, redis_url="redis://:top-secret@db")
    monkeypatch.setattr(layer, "group_send", AsyncMock(side_effect=error))
    with capture_logs() as logged:
        await services.aset("key", 1)
        await until(lambda: logged)
    [event] = logged
    assert describe(event) == (
        f"Can't publish on the channel layer, so your consumers miss changes. {cause} Check the"
        " layer's server."
    )
    assert event["error"] == f"{type(error).__name__}: {error}".replace("top-secret", "***")


async def test_heartbeat_lets_consumer_detect_messages_dropped_by_full_channel(
    layer: Layer, monkeypatch: pytest.MonkeyPatch
) -> None:
    for key in "abcd":
        if key == "d":
            monkeypatch.setattr(publisher, "HEARTBEAT_SOON", 0.01)
            monkeypatch.setattr(publisher, "HEARTBEAT", 0.01)
        await services.aset(key, 1)
        await until(lambda key=key: any(f'"key":"{key}"' in m["changes"] for m in layer.sent))
    heard = [await layer.heard() for _ in range(4)]
    assert heard == [(False, ["a"]), (False, ["b"]), (False, ["c"]), (True, [])]


def test_lone_surrogate_in_change_detail_is_escaped_for_messagepack() -> None:
    change = Change("1", ChangeKind.PEER_LEFT, "b", detail="host \udcff")
    message = msgpack.unpackb(msgpack.packb(message_of(MEMBERS, "stream", 1, [change])))
    assert json.loads(message["changes"])[0]["detail"] == "host \\udcff"


def test_group_name_is_valid_for_long_non_ascii_node_id() -> None:
    assert InMemoryChannelLayer().require_valid_group_name(group_name(ENTRIES, "ü /" * 64))


@pytest.mark.parametrize(
    ("text", "prefixes"),
    [("", ("",)), ("*", ("",)), ("none", ()), ("flags/*, a", ("flags/", "a"))],
)
def test_layer_prefixes_setting_is_parsed_into_key_prefixes(
    text: str, prefixes: tuple[str, ...]
) -> None:
    assert load({"GOSSIP_LAYER_PREFIXES": text}, Path("/")).published_prefixes == prefixes


async def test_only_configured_topics_are_published_and_replies_are_excluded(monkeypatch):
    monkeypatch.setattr(publisher, "HEARTBEAT_SOON", 10 * DEADLINE)

    async def heard() -> list[dict[str, Any]]:
        message = await asyncio.wait_for(layer.receive("consumer"), DEADLINE)
        assert message["type"] == "gossip.messages"
        return list(json.loads(message["messages"]))

    with memory_node() as node:
        layer = InMemoryChannelLayer()
        for group in (await messages_group(), await entries_group()):
            await layer.group_add(group, "consumer")
        publishing = asyncio.create_task(publisher.publish(layer, (), ("chat/", "_")))
        assert await heard() == []
        await services.aset("chat/key", 1)
        node.deliver("b", "sign", "secret")
        node.deliver("b", "_reply/1", "secret")
        node.deliver("b", "chat/a", {"n": 1})
        message = {"from": "b", "topic": "chat/a", "value": {"n": 1}, "to": None, "reply": None}
        assert await heard() == [{"kind": "message", **message}]
        node.deliver_gap("b")
        assert await heard() == [{"kind": "gap", "from": "b"}]
        publishing.cancel()
        await asyncio.wait((publishing,))


@pytest.mark.parametrize("prefixes", ["", "*"])
def test_no_topics_are_published_by_default(prefixes: str, tmp_path: Path) -> None:
    assert load({"GOSSIP_LAYER_PREFIXES": prefixes}, tmp_path).published_topics == ()
