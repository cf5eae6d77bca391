"""The messages that consumers receive from real nodes, with in-memory and Redis channel layers."""

import json
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest
from websockets.sync.client import connect

from tests.support.child_process import run_python
from tests.support.marks import mostly_full
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster, with_key
from tests.support.nodes.multi_process_node import Worker
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.redis_server import Valkey, valkey
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

MEMORY = "channels.layers.InMemoryChannelLayer"
PUBSUB = "channels_redis.pubsub.RedisPubSubChannelLayer"
LISTS = "channels_redis.core.RedisChannelLayer"
PROBE = "flags/probe"
"""The key or topic that tests write to in order to find out whether publishing has started."""
TOKEN = "a-token-that-is-long-enough-for-a-node"


class Web(NodeProcess):
    """A process that serves an application of `tests.support.sites.layer_site`."""

    migrates = True

    def command(self) -> list[str]:
        module = "embedded" if "SITE_LAYERS" in self.settings else "standalone"
        application = f"tests.support.sites.layer_site.{module}:application"
        return [sys.executable, "-m", "uvicorn", "--port", str(self.port), application]


class Consumer:
    """A WebSocket client that records the messages forwarded by a process's `Changes` consumer."""

    def __init__(self, process: Web, stack: ExitStack) -> None:
        url = f"ws://localhost:{process.port}/changes"
        self._socket = stack.enter_context(connect(url, max_size=None, max_queue=None))
        self.messages: list[dict[str, Any]] = []

    def until(
        self, wanted: Callable[[dict[str, Any]], object], within: float = 40
    ) -> dict[str, Any]:
        """Receive messages until one satisfies `wanted`, and return that message."""
        for _ in range(1000):
            message = json.loads(self._socket.recv(timeout=within))
            message["changes"] = json.loads(message.get("changes") or message["messages"])
            self.messages.append(message)
            if wanted(message):
                return message
        raise AssertionError("the message did not come")

    def change(self, **fields: object) -> dict[str, Any]:
        """Receive messages until a change has these field values, and return that change."""

        def found(message: dict[str, Any]) -> list[dict[str, Any]]:
            return [each for each in message["changes"] if fields.items() <= each.items()]

        return found(self.until(found))[0]

    def has_probe(self, field: str) -> bool:
        """Receive messages briefly. Return True if any change so far has `PROBE` in `field`."""
        if PROBE not in self.values(field):
            with suppress(TimeoutError):
                self.until(lambda _: PROBE in self.values(field), within=0.5)
        return PROBE in self.values(field)

    def gap(self) -> dict[str, Any]:
        """Receive messages until the consumer reports that it missed entry changes."""
        return self.until(lambda each: each["type"] == "gossip.entries" and each["missed"])

    def new_stream(self) -> dict[str, Any]:
        """Receive messages until the entries group starts a new stream, and return that message."""
        known = {each["stream"] for each in self.messages}
        return self.until(lambda m: m["type"] == "gossip.entries" and m["stream"] not in known)

    @property
    def keys(self) -> list[str]:
        return [key for key in self.values("key") if key != PROBE]

    def values(self, field: str) -> list[Any]:
        """Return this field of all changes so far that have it."""
        return [c[field] for each in self.messages for c in each["changes"] if field in c]


class Stage:
    """Starts processes, and kills them at the end of the test."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        self._stack = stack
        self._credentials = with_key(directory) | {"GOSSIP_API_TOKENS": TOKEN}
        self.redis: Valkey = stack.enter_context(valkey())

    def start(self, kind: type[NodeProcess] = Web, **settings: str) -> Any:
        port = free_port()
        process = kind(port, self._directory / str(port), settings=settings)
        self._stack.callback(process.kill)
        process.start()
        return process

    def site(self, backend: str | None, **settings: str) -> Web:
        cure = {"socket_timeout": 10} if backend == LISTS else {}
        config = {} if backend == MEMORY else {"hosts": [{"address": self.redis.tcp_url} | cure]}
        layers = {"default": {"BACKEND": backend, "CONFIG": config}} if backend else {}
        module = "tests.support.sites.layer_site.settings"
        settings |= self._credentials
        site = self.start(DJANGO_SETTINGS_MODULE=module, SITE_LAYERS=json.dumps(layers), **settings)
        site.client.token = TOKEN
        return site

    def scaled(self, name: str, **settings: str) -> dict[str, str]:
        """Return the settings that all processes of a Redis-backed node share."""
        return {
            "GOSSIP_REDIS_URL": self.redis.url,
            "GOSSIP_REDIS_PREFIX": name,
            "GOSSIP_DATA_DIR": str(self._directory / name),
            "GOSSIP_PUBLIC_URL": "none",
            **settings,
        }

    def consumer(self, process: Web) -> Consumer:
        process.wait_ready()
        return Consumer(process, self._stack)


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[Stage]:
    with ExitStack() as stack:
        yield Stage(tmp_path, stack)


def cache_set(process: NodeProcess, key: str, value: object) -> None:
    """Set a key through the cache, from a Django shell that has this process's environment."""
    shell(
        process, f"from django.core.cache import caches; caches['gossip'].set({key!r}, {value!r})"
    )


def wait_publishing(writer: NodeProcess, *consumers: Consumer, field: str = "key") -> None:
    """Keep writing a probe key until all these consumers have received it.

    With `field="topic"`, send a probe message instead.

    A publisher starts up to a second after its node is ready, and doesn't publish earlier changes.
    Waiting for its first empty messages wouldn't work, because they may be sent before the consumer
    has connected.
    """
    call = {"key": "set", "topic": "send"}[field]

    def arrives() -> bool:
        shell(writer, f"from gossip import services; services.{call}({PROBE!r}, 1)")
        return all(consumer.has_probe(field) for consumer in consumers)

    eventually(arrives)


# Use `attached()` for a longer timeout. By default, a shell waits only a second to connect to the
# node.
ATTACHED = """
from django.conf import settings
from gossip.host.connect import attached
with attached(settings.GOSSIP, within=30):
    {}
"""


def shell(process: NodeProcess, line: str) -> None:
    env = {"DJANGO_SETTINGS_MODULE": "gossipnode.settings"} | process.environment()
    run_python("-m", "django", "shell", "-c", ATTACHED.format(line), env=env, warm=True)


@pytest.mark.parametrize("layer", mostly_full(["memory", "redis"]))
def test_cache_write_replicates_and_reaches_consumer_on_another_node(
    stage: Stage, layer: str
) -> None:
    second = stage.start(NodeProcess)
    first = {"GOSSIP_BOOTSTRAP_PEERS": second.url}
    third = dict(first)
    if layer == "redis":
        first, third = stage.scaled("first", **first), stage.scaled("third", **third)
        stage.start(Worker, **first)
        stage.start(Worker, **third)
    writer, listener = stage.start(NodeProcess, **first), stage.start(**third)
    for process in (writer, second, listener):
        process.wait_ready()
    eventually(lambda: second.client.stats()["activePeers"] == 2)
    consumer = stage.consumer(listener)
    wait_publishing(writer, consumer)
    value = {"on": True, "text": "\U0001f600\0"}
    cache_set(writer, "flags/sale", value)
    eventually(lambda: second.client.data().get("flags/sale") == value)
    change = consumer.change(key="flags/sale")
    assert (change["value"], change["origin"]) == (value, writer.client.node_id())
    second.client.set("beyond 64 bits", 10**20)
    assert consumer.change(key="beyond 64 bits")["value"] == 10**20
    second.client.delete("flags/sale")
    assert consumer.change(kind="data_deleted")["value"] is None
    leaving = second.client.node_id()
    second.stop()
    consumer.change(kind="peer_left", nodeId=leaving)
    assert consumer.keys == ["flags/sale", "beyond 64 bits", "flags/sale"]
    assert listener.client.stats()["watchers"] == 0


@pytest.mark.parametrize("backend", [PUBSUB, LISTS])
def test_sites_sharing_channel_layer_receive_each_change_once_from_own_node(
    stage: Stage, backend: str
) -> None:
    one = stage.site(backend, GOSSIP_LAYER_PREFIXES="flags/,limits/")
    other = stage.site(backend, GOSSIP_LAYER_PREFIXES="*", GOSSIP_BOOTSTRAP_PEERS=one.url)
    Cluster.of([one, other]).wait_whole()
    some, every = stage.consumer(one), stage.consumer(other)
    wait_publishing(one, some, every)
    keys = ["flags/a", "secret", "limits/b"]
    for key in keys:
        cache_set(one, key, 1)
    for consumer in (some, every):
        consumer.change(key="limits/b")
    assert [some.keys, every.keys] == [["flags/a", "limits/b"], keys]


@pytest.mark.parametrize("backend", mostly_full([MEMORY, PUBSUB]))
def test_multi_process_site_sends_each_change_once_and_reports_gap_after_leader_dies(
    stage: Stage, backend: str, tmp_path: Path
) -> None:
    shared = {
        "GOSSIP_LAYER_PREFIXES": "*",
        "GOSSIP_LAYER_TOPICS": "flags/",
        "GOSSIP_DATA_DIR": str(tmp_path / "node"),
        "PUBLIC_URL": "http://localhost",
    }
    leader = stage.site(backend, **shared)
    leader.wait_ready()
    follower = stage.site(backend, **shared)
    consumers = [stage.consumer(leader), stage.consumer(follower)]
    for field in ("key", "topic"):
        wait_publishing(follower, *consumers, field=field)
    shell(follower, "from gossip.services import send; send('sign', 1); send('flags/a', 2)")
    for consumer in consumers:
        consumer.change(topic="flags/a")
        assert "sign" not in consumer.values("topic")
    for key in "ab":
        cache_set(follower, key, 1)
    for consumer in consumers:
        consumer.change(key="b")
        assert consumer.keys == ["a", "b"]
    assert [each.client.stats()["watchers"] for each in (leader, follower)] == [0, 0]
    leader.kill()
    assert consumers[1].new_stream()["missed"]
    cache_set(follower, "c", 1)
    consumers[1].change(key="c")
    assert consumers[1].keys == ["a", "b", "c"]


def test_consumer_detects_gap_when_standby_worker_takes_over(stage: Stage) -> None:
    settings = stage.scaled("node")
    active, web = stage.start(Worker, **settings), stage.start(**settings)
    consumer = stage.consumer(web)
    eventually(stage.start(Worker, **settings).has_its_part)
    wait_publishing(web, consumer)
    web.client.set("before", 1)
    consumer.change(key="before")
    assert active.stop() == 0
    assert consumer.new_stream()["missed"]
    # The new stream can reach the consumer before the web process has connected to the new worker,
    # so wait for the web process.
    web.wait_ready()
    web.client.set("after", 1)
    consumer.change(key="after")
    assert consumer.keys == ["before", "after"]


def test_frozen_redis_layer_blocks_neither_writes_nor_shutdown(stage: Stage) -> None:
    site = stage.site(PUBSUB, GOSSIP_LAYER_PREFIXES="*")
    site.wait_ready()

    def write() -> None:
        body = json.dumps({"key": "large", "value": "x" * 130_000}).encode()
        assert site.client.request("POST", "/gossip/data", body).status == 201

    with stage.redis.paused():
        eventually(lambda: write() or "publishing_failing" in site.output.read_text())
        write()
        site.stop()
    assert "Application shutdown complete" in site.output.read_text()
    assert "Traceback" not in site.output.read_text()


def test_consumer_detects_gap_after_redis_outage(stage: Stage) -> None:
    site = stage.site(PUBSUB, GOSSIP_LAYER_PREFIXES="*")
    consumer = stage.consumer(site)
    wait_publishing(site, consumer)
    cache_set(site, "before", 1)
    consumer.change(key="before")
    stage.redis.kill()
    cache_set(site, "lost", 1)
    eventually(lambda: "publishing_failing" in site.output.read_text())
    stage.redis.start()
    consumer.gap()
    cache_set(site, "after", 1)
    consumer.change(key="after")
    assert consumer.keys == ["before", "after"]


def test_site_publishes_nothing_without_layer_prefixes_setting(stage: Stage) -> None:
    site = stage.site(PUBSUB)
    site.wait_ready()
    cache_set(site, "key", 1)
    site.stop()
    assert "cmdstat_publish" not in str(stage.redis.call("INFO", "commandstats"))


@pytest.mark.parametrize("backend", [None, "no.such.Layer"])
def test_missing_or_invalid_channel_layer_logs_warning_and_site_still_works(
    stage: Stage, backend: str | None
) -> None:
    site = stage.site(backend, GOSSIP_LAYER_PREFIXES="*")
    site.wait_ready()
    cache_set(site, "key", 1)
    assert site.client.data() == {"key": 1}
    assert "layer_missing" in site.output.read_text()
