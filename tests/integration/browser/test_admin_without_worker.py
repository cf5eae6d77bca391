"""The admin under Daphne after its worker has stopped, when the cached facts may be outdated."""

import pytest
from playwright.sync_api import expect

from tests.support.clients.admin_browser import SUPERUSER
from tests.support.clients.chromium import Visit, logged_in
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def pages(browser, tmp_path_factory):
    """Pages that were opened before the worker stopped and the only other member was killed."""
    directory = tmp_path_factory.mktemp("without-worker")
    with ScaledNode(directory / "node", web=1, workers=1, settings=SUPERUSER) as node:
        [web], settings = node.web, {"GOSSIP_BOOTSTRAP_PEERS": node.url}
        with NodeProcess(free_port(), directory / "other", settings=settings) as other:
            web.client.set("flag", True)
            web.client.set("revived", 1)
            web.client.delete("revived")
            eventually(lambda: web.client.statuses().get(other.client.node_id()) == "active")
            visit = Visit(browser, web.port)
            logged_in(visit).wait_for_selector("#user-tools")
            paths = {
                "members": "peerrow/",
                "forget": f"peerrow/forget/?node_id={other.client.node_id()}",
                "node": "noderow/",
                "list": "entryrow/",
                "entry": "entryrow/flag/change/",
            }
            pages = {name: visit.page.context.new_page() for name in paths}
            for name, page in pages.items():
                page.goto(f"http://localhost:{web.port}/admin/gossip/{paths[name]}")
            eventually(lambda: node.cached_status()["members"])
            node.workers[0].stop()
        eventually(lambda: "worker:" in pages["node"].request.get(pages["node"].url).text())
        yield pages
        visit.close()


def test_member_list_shows_statuses_as_unknown(pages):
    pages["members"].reload()
    text = pages["members"].inner_text("#content")
    assert "statuses are unknown" in text
    assert "active" not in text


def test_node_page_shows_member_count_as_unknown(pages):
    pages["node"].reload()
    assert "unknown" in pages["node"].locator(".form-row", has_text="Other members:").inner_text()


def test_forget_does_not_claim_that_dead_member_is_connected(pages):
    page = pages["forget"]
    with page.expect_navigation():
        page.get_by_role("button", name="Forget").click()
    assert "is connected" not in page.inner_text("#content-start")
    expect(page.locator("#content-start")).to_contain_text("worker")


def test_saving_untouched_form_reports_missing_worker(pages):
    page = pages["entry"]
    with page.expect_navigation():
        page.click("[name=_save]")
    assert "already saved" not in page.inner_text("#content-start")
    expect(page.locator(".errorlist")).to_contain_text("worker")


def test_node_page_shows_no_uptime_or_connections(pages):
    pages["node"].reload()
    assert "unknown" in pages["node"].locator(".form-row", has_text="Uptime:").inner_text()
    assert "Connections open" not in pages["node"].inner_text("#content")


@pytest.mark.parametrize("key", ["flag", "revived"])
def test_bulk_delete_does_not_claim_that_key_is_deleted(pages, key):
    page = pages["list"]
    page.reload()
    expect(page.locator(".messagelist")).to_contain_text("may be out of date")
    page.check(f".action-select[value={key}]")
    page.select_option("[name=action]", "delete_selected")
    with page.expect_navigation():
        page.click("[name=index]")
    if key == "flag":
        page.get_by_role("button", name="Delete them").click()
    expect(page.locator(".messagelist .error")).to_contain_text("worker")
    assert "already deleted" not in page.inner_text(".messagelist")


def test_missing_entry_is_not_called_deleted(pages):
    page = pages["node"].context.new_page()
    page.goto(pages["node"].url.replace("noderow/", "entryrow/elsewhere/change/"))
    expect(page.locator(".messagelist")).to_contain_text("can't tell whether “elsewhere” exists")


def test_pages_give_one_command_for_worker_and_show_no_backticks(pages):
    page, root = pages["node"].context.new_page(), pages["node"].url.partition("admin/")[0]
    admin = (f"admin/gossip/{name}row/" for name in ("node", "peer", "entry", "history"))
    views = (f"?view={name}" for name in ("overview", "members", "keys", "history"))
    for path in *admin, *views:
        page.goto(root + path)
        text = page.text_content("body")
        assert "`" not in text, path
        assert text.count("manage.py rungossip") == text.count("rungossip --no-web"), path
