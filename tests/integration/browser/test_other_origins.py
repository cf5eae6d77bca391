"""Browser tests that pages of other origins can't discover a node's keys."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.clients.chromium import CHROMIUM, OPTIONS
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess

pytestmark = [
    pytest.mark.full,
    # The browser sends no `Sec-Fetch-Site` header to `lan.test`, just as for a real host on a LAN.
    pytest.mark.parametrize("host", ["localhost", "lan.test"]),
]

LOAD = """([tag, url]) => new Promise(done => document.body.append(Object.assign(
    document.createElement(tag),
    {src: url, href: url, data: url, rel: "stylesheet"},
    {onload: () => done("load"), onerror: () => done("error")},
)))"""
READ = "url => fetch(url).then(response => response.json(), () => 'refused')"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    port = free_port()
    settings = {
        "GOSSIP_ALLOWED_HOSTS": "lan.test",
        # A request for `lan.test` isn't local. Open reads, so that only the origin is checked.
        "GOSSIP_READ_ACCESS": "open",
        "GOSSIP_CORS_ORIGINS": f"http://app.test:{port}",
    }
    with NodeProcess(port, tmp_path_factory.mktemp("origins") / "node", settings=settings) as node:
        node.client.set("secret", 1)
        yield node


@pytest.fixture(scope="module")
def page(browser: Browser) -> Iterator[Page]:
    names = ("--no-proxy-server", "--host-resolver-rules=MAP *.test 127.0.0.1")
    with browser.browser_type.launch(executable_path=CHROMIUM, args=(*OPTIONS, *names)) as own:
        yield own.new_page()


def visit(page: Page, node: NodeProcess, name: str) -> None:
    """Open a page on this origin. `/healthz` is used because it accepts any host name."""
    page.goto(f"http://{name}:{node.port}/healthz")


@pytest.mark.parametrize("tag", ["script", "link", "img", "iframe", "object"])
def test_cross_origin_load_events_do_not_reveal_whether_key_exists(
    page: Page, node: NodeProcess, host: str, tag: str
) -> None:
    visit(page, node, "other.test")
    for path in ("/v1/kv/{}?keys", "/v1/kv/{}?raw", "/gossip/data/{}"):
        url = f"http://{host}:{node.port}{path}"
        present, absent = (page.evaluate(LOAD, [tag, url.format(key)]) for key in ("secret", "no"))
        assert present == absent, path


def test_only_configured_cors_origin_can_fetch_keys(
    page: Page, node: NodeProcess, host: str
) -> None:
    for name, expected in (("other.test", "refused"), ("app.test", ["secret"])):
        visit(page, node, name)
        assert page.evaluate(READ, f"http://{host}:{node.port}/v1/kv/?keys") == expected


@pytest.mark.parametrize("path", ["/?view=keys", "/gossip/data"])
def test_link_from_other_origin_opens_node_page(
    page: Page, node: NodeProcess, host: str, path: str
) -> None:
    visit(page, node, "other.test")
    page.set_content(f'<a href="http://{host}:{node.port}{path}">the node</a>')
    page.click("a")
    expect(page.locator("body")).to_contain_text("secret")
