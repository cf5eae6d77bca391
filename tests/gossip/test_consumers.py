"""`GossipConsumer` and its routes, tested with Channels' `WebsocketCommunicator`."""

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

from gossip.consumers import GossipConsumer, came_by_tls
from gossip.routing import websocket_application, websocket_urlpatterns
from gossip.runtime import registry
from gossip.utils.asgi import Application, Message, Receive, Scope, Send
from tests.support.fakes.fake_hub import Listening
from tests.support.waiting import DEADLINE

Configure = Callable[..., None]


class Peer(WebsocketCommunicator):
    """A communicator that waits for `DEADLINE` seconds, instead of Channels' default of one."""

    async def receive_output(self, _timeout=None):
        return await super().receive_output(DEADLINE)

    async def wait(self, _timeout=None):
        await super().wait(DEADLINE)


@pytest.fixture(autouse=True)
def configure(settings: Any) -> Configure:
    def change(**fields: Any) -> None:
        settings.GOSSIP = replace(settings.GOSSIP, **fields)

    change(cors_origins=frozenset({"https://Allowed.example"}), port=3001)
    return change


@pytest.fixture
async def hub() -> AsyncIterator[Listening]:
    """A fake hub, registered as this process's node, which records the connections it accepts."""
    interface = SimpleNamespace(loop=asyncio.get_running_loop())
    node: Any = SimpleNamespace(hub=Listening(), interface=interface)
    registry.register(node)
    yield node.hub
    registry.unregister(node)


async def connected(application: Application | None = None, **scope: Any) -> Peer:
    peer = Peer(application or websocket_application(), "/ws")
    peer.scope.update(scope)
    assert await peer.connect() == (True, None)
    return peer


async def accepts(application: Application, path: str = "/ws", **scope: Any) -> bool:
    peer = Peer(application, path)
    peer.scope.update(scope)
    accepted, _ = await peer.connect()
    await peer.disconnect()
    return bool(accepted)


def served_by(server_send: Callable[[Message], None]) -> Application:
    """Wrap the consumer so that each send first calls `server_send`, which may raise."""

    async def application(scope: Scope, receive: Receive, send: Send) -> None:
        async def checked(message: Message) -> None:
            server_send(message)
            await send(message)

        await GossipConsumer.as_asgi()(scope, receive, checked)

    return application


async def test_received_frames_reach_hub_in_order_and_unchanged(hub: Listening) -> None:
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
async def test_peer_close_code_is_passed_to_hub(
    hub: Listening, said: int | None, code: int | None
) -> None:
    await (await connected()).disconnect(said)
    assert hub.links[0].codes == [code]


async def test_local_close_code_is_kept_if_peer_does_not_acknowledge_close(hub: Listening) -> None:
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


async def test_cancelled_consumer_reports_connection_closed_once(hub: Listening) -> None:
    peer = await connected()
    peer.future.cancel()
    await asyncio.wait([peer.future])
    assert hub.links[0].codes == [None]


@pytest.mark.parametrize("error", [BrokenPipeError, RuntimeError, Exception])
async def test_nothing_is_sent_after_failed_send(hub: Listening, error: type[Exception]) -> None:
    def broken(message: Message) -> None:
        if message.get("text") == "lost":
            raise error

    peer = await connected(served_by(broken))
    await hub.links[0].wire.send("lost")
    await hub.links[0].wire.send("not tried")
    await peer.disconnect()
    assert peer.output_queue.empty()


async def test_connection_is_closed_with_try_again_later_if_no_node_is_running() -> None:
    peer = await connected()
    assert await peer.receive_output() == {"type": "websocket.close", "code": 1013}


async def test_close_falls_back_to_private_code_if_server_rejects_standard_code() -> None:
    def like_daphne(message: Message) -> None:
        if 1000 < message.get("code", 1000) < 3000:
            raise Exception("invalid close code")  # noqa: TRY002

    peer = await connected(served_by(like_daphne))
    assert await peer.receive_output() == {"type": "websocket.close", "code": 4013}


@pytest.mark.parametrize("path", ["/", "/ws/", "//ws", "/ws/x", "/WS", "/gossip/ws"])
async def test_connections_to_paths_other_than_ws_are_rejected(hub: Listening, path: str) -> None:
    assert not await accepts(websocket_application(), f"ws://node.example{path}")
    assert hub.links == []


@pytest.mark.parametrize("path", ["/a%20b+/ws", "/ws"])
@pytest.mark.parametrize("root_path", ["", "/a b+", "/other"])
async def test_node_with_url_prefix_accepts_connections_with_and_without_prefix(
    configure: Configure, path: str, root_path: str
) -> None:
    configure(gossip_public_url="wss://node.example/a%20b+/ws")
    assert await accepts(websocket_application(), path, root_path=root_path)


async def test_websocket_urlpatterns_work_in_custom_router(hub: Listening) -> None:
    router = URLRouter([path("cluster/", URLRouter(websocket_urlpatterns))])
    assert await accepts(router, "/cluster/ws")
    assert len(hub.links) == 1


@pytest.mark.parametrize("path", ["/chat", "/ws", "/gossip/ws/"])
async def test_other_websocket_paths_are_passed_to_site_with_unchanged_scope(
    configure: Configure, path: str
) -> None:
    configure(gossip_public_url="wss://shop.example/gossip/ws")
    scopes: list[Scope] = []

    async def site(scope: Scope, _receive: Receive, send: Send) -> None:
        scopes.append(scope)
        await send({"type": "websocket.accept"})

    visitor = Peer(websocket_application(site), path)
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
def test_site_route_clashing_with_node_path_logs_warning(routes: list[Any], clash: bool) -> None:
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
        # An origin that matches the Host header isn't trusted, because another site can point its
        # own host name at this node (DNS rebinding).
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


async def test_consumer_tells_hub_whether_peer_is_on_loopback(hub: Listening) -> None:
    for address in ("127.0.0.1", "192.0.2.1"):
        await accepts(websocket_application(), client=[address, 5000])
    assert [link.remote_is_loopback for link in hub.links] == [True, False]


@pytest.mark.parametrize(
    ("scheme", "forwarded", "expected"),
    [("wss", b"", True), ("ws", b"https", True), ("ws", b"http", False), (None, b"", False)],
)
def test_tls_is_detected_from_scheme_or_x_forwarded_proto(scheme, forwarded, expected) -> None:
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


async def test_consumer_subclass_can_override_standard_send_receive_and_disconnect_methods(hub):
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
