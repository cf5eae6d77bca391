"""A browser's `EventSource` behind docs/deployment/nginx.conf, while the node restarts."""

from pathlib import Path

import pytest

from tests.support.clients.chromium import chromium
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.nginx import nginx

pytestmark = pytest.mark.full

TOKEN = "a-token-of-the-test"
OPEN = """urls => {
    window.sources = urls.map(url => {
        const source = Object.assign(new EventSource(url), {errors: 0, hellos: 0});
        source.addEventListener("error", () => source.errors++);
        source.addEventListener("hello", () => source.hellos++);
        return source;
    });
}"""


def with_token(text: str) -> str:
    """Make nginx add the token that listening requires, because `EventSource` can't send it."""
    host = "proxy_set_header Host"
    return text.replace(host, f'proxy_set_header Authorization "Bearer {TOKEN}"; {host}')


def test_cross_origin_event_sources_reconnect_after_node_restart(tmp_path: Path) -> None:
    port = free_port()
    origin = f"http://localhost:{port}"
    settings = {"GOSSIP_CORS_ORIGINS": origin, "GOSSIP_API_TOKENS": TOKEN}
    with (
        NodeProcess(port, tmp_path / "node", settings=settings) as node,
        nginx([port], with_token) as proxy,
        chromium() as browser,
    ):
        page = browser.new_context(ignore_https_errors=True).new_page()
        page.goto(f"{origin}/healthz")
        urls = [f"https://localhost:{proxy.port}/gossip/{name}" for name in ("events", "messages")]
        page.evaluate(OPEN, urls)
        page.wait_for_function("sources.every(source => source.hellos == 1)")
        node.stop()
        # The first error is the end of the node's stream, the second follows nginx's response.
        page.wait_for_function("sources.every(source => source.errors >= 2)")
        assert page.evaluate("sources.every(source => source.readyState != source.CLOSED)")
        node.bring_up()
        page.wait_for_function("sources.every(source => source.hellos == 2)")
