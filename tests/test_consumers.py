"""The consumer and its routes, through Channels' own communicator."""

import asyncio
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
from channels.middleware import BaseMiddleware
from channels.routing import ProtocolTypeRouter, URLRouter
from channels.security.websocket import OriginValidator
from channels.testing import WebsocketCommunicator
from django.urls import path, re_path
from structlog.testing import capture_logs

from gossip.consumers import GossipConsumer, came_by_tls, remote_is_loopback
from gossip.routing import websocket_application, websocket_urlpatterns
from gossip.runtime import registry
from gossip.utils.asgi import Application, Message, Receive, Scope, Send
from tests.support.hub import Listening

Configure = Callable[..., None]


@pytest.fixture(autouse=True)
def configure(settings: Any) -> Configure:
    def change(**fields: Any) -> None:
        settings.GOSSIP = replace(settings.GOSSIP, **fields)

    change(cors_origins=frozenset({"https://Allowed.example"}), port=3001)
    return change


@pytest.fixture
async def hub() -> AsyncIterator[Listening]:
    """The hub of the node of this process."""
    port = SimpleNamespace(loop=asyncio.get_running_loop())
    node: Any = SimpleNamespace(hub=Listening(), port=port)
    registry.register(node)
    yield node.hub
    registry.unregister(node)


async def connected(application: Application | None = None, **scope: Any) -> WebsocketCommunicator:
    peer = WebsocketCommunicator(application or websocket_application(), "/ws")
    peer.scope.update(scope)
    assert await peer.connect() == (True, None)
    return peer


async def accepts(application: Application, path: str = "/ws", **scope: Any) -> bool:
    peer = WebsocketCommunicator(application, path)
    peer.scope.update(scope)
    accepted, _ = await peer.connect()
    await peer.disconnect()
    return bool(accepted)


def served_by(server_send: Callable[[Message], None]) -> Application:
    """The consumer under a server that checks each message with `server_send`, which may raise."""

    async def application(scope: Scope, receive: Receive, send: Send) -> None:
        async def checked(message: Message) -> None:
            server_send(message)
            await send(message)

        await GossipConsumer.as_asgi()(scope, receive, checked)

    return application


async def test_frames_reach_the_link_in_order_and_unchanged(hub: Listening) -> None:
    peer = await connected()
    await peer.send_to("a")
    await peer.send_input({"type": "websocket.receive", "text": ""})
    await peer.send_to(bytes_data=b"b")
    await peer.send_input({"type": "websocket.receive", "text": None, "bytes": b"c"})
    await peer.disconnect()
    [link] = hub.links
    assert link.frames == ["a", "", b"b", b"c"]
    assert link.codes == [1000]


@pytest.mark.parametrize(("said", "code"), [(4413, 4413), (1006, None), (1005, None), (None, None)])
async def test_the_link_gets_the_close_code_of_the_peer(
    hub: Listening, said: int | None, code: int | None
) -> None:
    await (await connected()).disconnect(said)
    assert hub.links[0].codes == [code]


async def test_a_close_that_the_peer_does_not_answer_keeps_our_code(hub: Listening) -> None:
    peer = await connected()
    wire = hub.links[0].wire
    await wire.send("one")
    await wire.close(4400, "faults")
    await wire.send("two")
    await wire.close(1000, "")
    assert await peer.receive_from() == "one"
    assert await peer.receive_output() == {
        "type": "websocket.close",
        "code": 4400,
        "reason": "faults",
    }
    await peer.disconnect(1006)
    assert peer.output_queue.empty()
    assert hub.links[0].codes == [4400]


async def test_a_cancelled_consumer_closes_its_link_once(hub: Listening) -> None:
    peer = await connected()
    peer.future.cancel()
    await asyncio.wait([peer.future])
    assert hub.links[0].codes == [None]


@pytest.mark.parametrize("error", [BrokenPipeError, RuntimeError, Exception])
async def test_a_link_sends_nothing_after_a_failed_send(
    hub: Listening, error: type[Exception]
) -> None:
    def broken(message: Message) -> None:
        if message.get("text") == "lost":
            raise error

    peer = await connected(served_by(broken))
    await hub.links[0].wire.send("lost")
    await hub.links[0].wire.send("not tried")
    await peer.disconnect()
    assert peer.output_queue.empty()


async def test_without_a_node_a_peer_is_asked_to_try_again_later() -> None:
    peer = await connected()
    assert await peer.receive_output() == {"type": "websocket.close", "code": 1013}


async def test_a_server_that_refuses_standard_codes_gets_a_private_one() -> None:
    def like_daphne(message: Message) -> None:
        if 1000 < message.get("code", 1000) < 3000:
            raise Exception("invalid close code")  # noqa: TRY002

    peer = await connected(served_by(like_daphne))
    assert await peer.receive_output() == {"type": "websocket.close", "code": 4013}


@pytest.mark.parametrize("path", ["/", "/ws/", "//ws", "/ws/x", "/WS", "/gossip/ws"])
async def test_peers_can_connect_to_one_path_only(hub: Listening, path: str) -> None:
    assert not await accepts(websocket_application(), f"ws://node.example{path}")
    assert hub.links == []


@pytest.mark.parametrize("path", ["/a%20b+/ws", "/ws"])
@pytest.mark.parametrize("root_path", ["", "/a b+", "/other"])
async def test_a_node_below_a_prefix_takes_links_with_and_without_it(
    configure: Configure, path: str, root_path: str
) -> None:
    configure(gossip_public_url="wss://node.example/a%20b+/ws")
    assert await accepts(websocket_application(), path, root_path=root_path)


async def test_a_project_can_route_the_patterns_itself(hub: Listening) -> None:
    router = URLRouter([path("cluster/", URLRouter(websocket_urlpatterns))])
    assert await accepts(router, "/cluster/ws")
    assert len(hub.links) == 1


@pytest.mark.parametrize("path", ["/chat", "/ws", "/gossip/ws/"])
async def test_a_site_gets_every_other_websocket_with_its_own_scope(
    configure: Configure, path: str
) -> None:
    configure(gossip_public_url="wss://shop.example/gossip/ws")
    scopes: list[Scope] = []

    async def site(scope: Scope, _receive: Receive, send: Send) -> None:
        scopes.append(scope)
        await send({"type": "websocket.accept"})

    visitor = WebsocketCommunicator(websocket_application(site), path)
    visitor.scope["root_path"] = "/shop"
    sent = dict(visitor.scope)
    await visitor.connect()
    assert scopes == [sent]


CHAT = GossipConsumer.as_asgi()


@pytest.mark.parametrize(
    ("routes", "clash"),
    [
        ([path("ws", CHAT)], True),
        ([re_path("^w", URLRouter([path("s", CHAT)]))], True),
        ([re_path("", CHAT)], True),
        ([path("ws/", CHAT), path("ws/<room>", CHAT)], False),
        ([path("", BaseMiddleware(URLRouter([path("chat", CHAT)])))], False),
    ],
)
def test_a_route_of_the_site_at_the_path_of_the_node_is_reported(
    routes: list[Any], clash: bool
) -> None:
    websocket = OriginValidator(BaseMiddleware(URLRouter(routes)), ["*"])
    with capture_logs() as logged:
        websocket_application(ProtocolTypeRouter({"websocket": websocket}))
    assert [(line["log_level"], line["path"]) for line in logged] == [("warning", "/ws")] * clash
    assert all("GOSSIP_PUBLIC_URL" in line["remedy"] for line in logged)


@pytest.mark.parametrize(
    ("origin", "accepted"),
    [
        (b"https://allowed.example", True),
        (b"HTTPS://Allowed.example", True),
        (b"http://localhost:3001", True),
        (b"http://[::1]:3001", True),
        (b"http://localhost:3002", False),
        (b"http://allowed.example", False),
        (b"https://allowed.example:8443", False),
        # Another site can make its own name lead to this node, so its host name proves nothing.
        (b"http://node.example:3001", False),
        (b"null", False),
        (b"", False),
        (b"\xff", False),
    ],
)
async def test_browsers_can_connect_from_allowed_origins_only(
    origin: bytes, accepted: bool
) -> None:
    headers = [(b"host", b"node.example:3001"), (b"origin", origin)]
    assert await accepts(websocket_application(), headers=headers) is accepted


@pytest.mark.parametrize(
    ("client", "header", "expected"),
    [
        (["127.0.0.1", 1], b"accept", True),
        (["127.9.9.9", 1], b"accept", True),
        (["::1", 1], b"accept", True),
        (["::ffff:127.0.0.1", 1], b"accept", True),
        (["::ffff:10.0.0.1", 1], b"accept", False),
        (["10.0.0.1", 1], b"accept", False),
        (["localhost", 1], b"accept", False),
        (None, b"accept", False),
        (["127.0.0.1", 1], b"x-forwarded-for", False),
        (["127.0.0.1", 1], b"x-forwarded-proto", False),
        (["127.0.0.1", 1], b"forwarded", False),
    ],
)
def test_a_loopback_client_behind_a_proxy_does_not_count_as_loopback(
    client: list[Any] | None, header: bytes, expected: bool
) -> None:
    assert remote_is_loopback({"client": client, "headers": [(header, b"x")]}) is expected


async def test_the_hub_learns_whether_a_peer_is_on_this_machine(hub: Listening) -> None:
    for address in ("127.0.0.1", "192.0.2.1"):
        await accepts(websocket_application(), client=[address, 5000])
    assert [link.remote_is_loopback for link in hub.links] == [True, False]


@pytest.mark.parametrize(
    ("scheme", "forwarded", "expected"),
    [("wss", b"", True), ("ws", b"https", True), ("ws", b"http", False), (None, b"", False)],
)
def test_the_server_or_its_proxy_tells_of_tls(scheme, forwarded, expected) -> None:
    scope = {"scheme": scheme, "headers": [(b"x-forwarded-proto", forwarded)]}
    assert came_by_tls(scope) is expected


@pytest.mark.parametrize(
    ("args", "kwargs", "frame"),
    [
        (("a",), {}, {"text": "a"}),
        ((b"a",), {}, {"bytes": b"a"}),
        ((), {"text_data": ""}, {"text": ""}),
        ((), {"text_data": b"a"}, {"bytes": b"a"}),
        ((), {"bytes_data": b""}, {"bytes": b""}),
        ((None, b"a", False), {}, {"bytes": b"a"}),
        (("a", b"b"), {}, {"text": "a"}),
    ],
)
async def test_send_accepts_channels_arguments_and_bytes_as_first_argument(
    hub, args, kwargs, frame
):
    peer = await connected()
    await hub.links[0].wire.send(*args, **kwargs)
    assert await peer.receive_output() == {"type": "websocket.send", **frame}
    await peer.disconnect()
    assert peer.output_queue.empty()


@pytest.mark.parametrize(("close", "fields"), [(True, {}), (4400, {"code": 4400})])
async def test_send_with_close_argument_closes_connection_after_frame(hub, close, fields):
    peer = await connected()
    await hub.links[0].wire.send("last", close=close)
    assert await peer.receive_from() == "last"
    assert await peer.receive_output() == {"type": "websocket.close", **fields}
    await peer.disconnect(1006)
    assert hub.links[0].codes == [fields.get("code")]


async def test_send_without_data_raises_value_error(hub):
    peer = await connected()
    with pytest.raises(ValueError, match="bytes_data or text_data"):
        await hub.links[0].wire.send()
    await peer.disconnect()


async def test_close_accepts_none_as_reason(hub):
    peer = await connected()
    await hub.links[0].wire.close(code=4400, reason=None)
    assert await peer.receive_output() == {"type": "websocket.close", "code": 4400}
    await peer.disconnect()


async def test_subclass_with_channels_signatures_sees_frames_and_disconnect(hub):
    seen = []

    class Recording(GossipConsumer):
        async def receive(self, text_data=None, bytes_data=None):
            seen.append(("received", text_data, bytes_data))
            await super().receive(text_data, bytes_data)

        async def send(self, text_data=None, bytes_data=None, close=False):
            seen.append(("sent", text_data, bytes_data))
            await super().send(text_data, bytes_data, close)

        async def disconnect(self, code):
            seen.append(("closed", code))
            await super().disconnect(code)

    peer = await connected(Recording.as_asgi())
    await hub.links[0].wire.send(b"out")
    assert await peer.receive_from() == b"out"
    await peer.send_to("in")
    await peer.disconnect()
    assert seen == [("sent", b"out", None), ("received", "in", None), ("closed", 1000)]
    assert (hub.links[0].frames, hub.links[0].codes) == (["in"], [1000])
