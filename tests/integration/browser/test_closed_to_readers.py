"""Browser tests of a node that requires a token for reading."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from tests.support.clients.chromium import Visit
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.full

TOKEN = "a-token-of-the-test"


@pytest.fixture(scope="module")
def node(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    settings = {"GOSSIP_API_TOKENS": TOKEN}
    data_dir = tmp_path_factory.mktemp("closed") / "node"
    with NodeProcess(free_port(), data_dir, settings=settings) as node:
        yield node


def write(node: NodeProcess, key: str) -> None:
    answer = node.client.request(
        "PUT", f"/gossip/data/{key}", b"1", Authorization=f"Bearer {TOKEN}"
    )
    assert answer.status == 201, answer


def test_token_as_basic_auth_password_opens_status_page_and_api_docs(
    browser: Browser, node: NodeProcess
) -> None:
    login = {"username": "anybody", "password": TOKEN}
    visit = Visit(browser, node.port, http_credentials=login)
    page = visit.open("?view=keys")
    write(node, "with-a-login")
    expect(page.locator("#entries .entry", has_text="with-a-login")).to_be_visible()
    page = visit.open("api/docs", live=False)
    expect(page.locator("#operations-cluster-get_gossip_health")).to_be_visible()
    visit.close()


def test_status_page_updates_live_with_token_in_url_credentials(
    browser: Browser, node: NodeProcess
) -> None:
    visit = Visit(browser, node.port)
    visit.page.goto(f"http://anybody:{TOKEN}@localhost:{node.port}/")
    visit.page.wait_for_selector("#live[data-state=live]")
    go_to_keys = visit.page.get_by_label("Views").get_by_role("link", name="Entries")
    go_to_keys.click()
    visit.page.wait_for_selector("#prefix")
    write(node, "with-a-url")
    expect(visit.page.locator("#entries .entry", has_text="with-a-url")).to_be_visible()
    visit.close()
