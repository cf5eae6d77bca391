"""The status page and the admin on a phone screen, with keys that contain special characters.

URLs, forms or databases would alter these keys if they weren't escaped. The node uses PostgreSQL,
which rejects more strings than SQLite does.
"""

from collections.abc import Iterator
from contextlib import closing

import pytest
from playwright.sync_api import Browser, Page, expect

from gossip.texts.escaping import visible
from tests.support.clients.admin_browser import SUPERUSER
from tests.support.clients.chromium import Visit, logged_in
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.postgres import Postgres
from tests.support.servers.postgres_databases import migrate

pytestmark = pytest.mark.full

LIST = "admin/gossip/entryrow/"
KEYS = ("..", " x/../change/?#%2F_2F\\u0041\r\x00\u202e\n", "\x00" * 512)
WIDTH = 360


@pytest.fixture(scope="module")
def node(
    browser: Browser, postgres_server: Postgres, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[NodeProcess]:
    url = postgres_server.url(postgres_server.new_database(), "?sslmode=disable")
    migrate(url)
    settings = SUPERUSER | {"DATABASE_URL": url}
    data_dir = tmp_path_factory.mktemp("keys") / "node"
    with NodeProcess(free_port(), data_dir, settings=settings) as node:
        yield node


@pytest.fixture(scope="module")
def visit(browser: Browser, node: NodeProcess) -> Iterator[Visit]:
    visit = Visit(browser, node.port, viewport={"width": WIDTH, "height": 740})
    visit.confirms = r"Delete .+ on all nodes\?"
    logged_in(visit).get_by_role("button", name="Log out").wait_for()
    yield visit
    visit.close()


def fits(page: Page) -> bool:
    """Return True if the page and its tables fit without horizontal scrolling."""
    parts = "[...document.querySelectorAll('html, .results')]"
    return bool(page.evaluate(f"{parts}.every((it) => it.scrollWidth <= it.clientWidth)"))


@pytest.mark.parametrize("key", KEYS, ids=range(len(KEYS)))
def test_status_page_can_search_edit_and_delete_key_with_special_characters(
    visit: Visit, node: NodeProcess, key: str
) -> None:
    node.client.set(key, 1)
    page = visit.open("?view=keys&flat=1")
    page.get_by_label("Keys that begin with").fill(visible(key))
    page.wait_for_url("**prefix=*")
    row = page.locator("#entries > li")
    expect(row.locator(".key")).to_have_text([visible(key)])
    row.locator("summary").click()
    assert fits(page)
    row.get_by_label("New value").fill("2")
    row.get_by_role("button", name="Save").click()
    expect(row.get_by_text("Saved.")).to_be_visible()
    assert node.client.data()[key] == 2
    opened = page.evaluate(
        "(a) => fetch(a.href).then((it) => it.json())", row.locator("a").element_handle()
    )
    assert opened["data"] == 2
    row.get_by_role("button", name="Delete").click()
    expect(row).to_have_count(0)
    assert key not in node.client.data()


@pytest.mark.parametrize("key", KEYS, ids=range(len(KEYS)))
def test_admin_can_search_edit_and_delete_key_with_special_characters(
    visit: Visit, node: NodeProcess, key: str
) -> None:
    node.client.set(key, 1)
    page = visit.open(LIST, live=False)
    page.locator("#searchbar").fill(visible(key.upper() if "\\" not in key else key))
    page.get_by_role("button", name="Search").click()
    page.wait_for_url("**q=*")
    assert fits(page)
    page.locator("#result_list tbody a").first.click()
    page.get_by_label("Value:").fill("2")
    assert fits(page)
    page.get_by_role("button", name="Save", exact=True).click()
    page.locator(".messagelist a").click()
    assert node.client.data()[key] == 2
    page.get_by_role("link", name="History").click()
    expect(page.get_by_text("Changed Value")).to_be_visible()
    page.go_back()
    page.get_by_role("button", name="Delete").click()
    page.get_by_role("button", name="Yes").click()
    expect(page.locator(".messagelist")).to_contain_text("was deleted")
    assert key not in node.client.data()


def test_entry_list_key_and_value_columns_stay_wide_on_laptop_screen(
    browser: Browser, node: NodeProcess
) -> None:
    keys = "laptop/sale", "laptop/" + "long" * 40
    for key in keys:
        node.client.set(key, {"text": "Back soon"})
    with closing(Visit(browser, node.port, viewport={"width": 1200, "height": 740})) as laptop:
        logged_in(laptop).get_by_role("button", name="Log out").wait_for()
        page = laptop.open(f"{LIST}?q=laptop", live=False)
        for column in "shown_key", "preview":
            expect(header := page.locator(f"th.column-{column}")).to_be_in_viewport(ratio=1)
            assert header.bounding_box()["width"] >= 160
    for key in keys:
        node.client.delete(key)


def test_admin_bulk_delete_removes_only_selected_key_among_lookalikes(
    visit: Visit, node: NodeProcess
) -> None:
    others = {"ü": 1, "ü\r\n": 1, "ü\\u000a": 1}
    for key in (*others, "ü\n"):
        node.client.set(key, 1)
    page = visit.open(f"{LIST}?q=Ü&state=live", live=False)
    shown = ["ü", r"ü\u000a", r"ü\u000d\u000a", r"ü\u005cu000a"]
    expect(page.locator("#result_list tbody a")).to_have_text(shown)
    page.locator(".action-select").nth(1).check()
    page.get_by_label("Action:").select_option("delete_selected")
    page.locator("button[name=index]").click()
    page.get_by_role("button", name="Delete them").click()
    expect(page.locator(".messagelist")).to_contain_text("1 entry was deleted")
    assert {key: it for key, it in node.client.data().items() if key[0] == "ü"} == others


def test_success_message_links_to_added_entry_with_special_characters(visit: Visit) -> None:
    page = visit.open(f"{LIST}add/", live=False)
    page.get_by_label("Key").fill("new é %41")
    page.get_by_label("Value:").fill("7")
    page.get_by_role("button", name="Save", exact=True).click()
    page.locator(".messagelist a").click()
    expect(page.get_by_label("Value:")).to_have_value("7")


def test_status_page_editor_keeps_focus_when_another_key_disappears(
    visit: Visit, node: NodeProcess
) -> None:
    for key in "focus/a", "focus/b":
        node.client.set(key, 1)
    page = visit.open("?view=keys&flat=1&prefix=focus/")
    rows = page.locator("#entries > li")
    rows.last.locator("summary").click()
    editor = rows.last.get_by_label("New value")
    editor.fill("12")
    node.client.delete("focus/a")
    expect(rows).to_have_count(1, timeout=20_000)
    page.keyboard.type("34")
    expect(editor).to_have_value("1234")
    node.client.delete("focus/b")
