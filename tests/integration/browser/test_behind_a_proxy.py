"""Browser tests of a node's pages and event stream behind nginx, under a URL prefix."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from playwright.sync_api import Browser, Page, expect

from gossip.runtime.streams.watchers import WATCHERS
from tests.support.clients.admin_browser import SUPERUSER
from tests.support.clients.chromium import Visit, logged_in
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.nginx import Nginx, below_a_path, nginx

pytestmark = pytest.mark.full

LISTEN = """() => {
    window.heard = [];
    window.source = new EventSource("/node1/gossip/events");
    source.addEventListener("hello", () => heard.push("hello"));
    source.addEventListener("end", (event) => heard.push(JSON.parse(event.data).reason));
}"""


def without_tls(text: str) -> str:
    return below_a_path(text).replace(" ssl;", ";")


@pytest.fixture(scope="module")
def port() -> int:
    """The node's own port. It is chosen first, because the proxy's configuration needs it."""
    return free_port()


@pytest.fixture(scope="module")
def proxy(browser: Browser, port: int) -> Iterator[Nginx]:
    with nginx([port], without_tls) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def node(
    proxy: Nginx, port: int, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[NodeProcess]:
    settings = SUPERUSER | {"PUBLIC_URL": f"http://localhost:{proxy.port}/node1"}
    # Requests through a proxy aren't local, and these tests aren't about logging in with a token.
    settings["GOSSIP_READ_ACCESS"] = "open"
    data_dir = tmp_path_factory.mktemp("below") / "node"
    with NodeProcess(port, data_dir, settings=settings) as node:
        yield node


@pytest.fixture
def visit(browser: Browser, proxy: Nginx, node: NodeProcess) -> Iterator[Visit]:
    visit = Visit(browser, proxy.port)
    yield visit
    visit.close()


def test_status_page_updates_live_behind_proxy(visit: Visit, node: NodeProcess) -> None:
    page = visit.open("node1/")
    page.get_by_label("Views").get_by_role("link", name="Entries").click()
    node.client.set("by/path", 1)
    page.get_by_role("link", name="by/").click()
    entry = page.locator("#entries .entry", has_text="by/path")
    entry.locator("summary").click()
    link = entry.get_by_role("link", name="Open as JSON")
    expect(link).to_have_attribute("href", "/node1/gossip/data/by%2Fpath")


def test_admin_login_and_links_work_behind_proxy(visit: Visit, node: NodeProcess) -> None:
    # Ignore the console error for `/favicon.ico`. That path is outside the node's prefix, and the
    # proxy serves nothing there.
    visit.silence_expected = True
    page = logged_in(visit, "node1/admin/gossip/peerrow/")
    expect(page.get_by_role("cell", name="this node")).to_be_visible()
    page.get_by_role("link", name="View site").click()
    page.wait_for_selector("#live[data-state=live]")


def test_event_source_reconnects_after_too_many_watchers_error_and_after_restart(
    visit: Visit, node: NodeProcess
) -> None:
    page = visit.open("node1/api/docs", live=False)
    with ExitStack() as others:
        for _ in range(WATCHERS):
            other = others.enter_context(socket.create_connection(("localhost", node.port), 15))
            other.sendall(b"GET /gossip/events HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert other.recv(12) == b"HTTP/1.1 200"
        page.evaluate(LISTEN)
        hears(page, "refused")
    hears(page, "hello")
    node.stop()
    hears(page, "stopping")
    page.wait_for_function("source.readyState === EventSource.CONNECTING")
    node.bring_up()
    hears(page, "hello")


def hears(page: Page, what: str) -> None:
    """Wait until the page's `EventSource` has received this event, and clear the event list."""
    page.wait_for_function("what => heard.includes(what)", arg=what)
    page.evaluate("heard.length = 0")
