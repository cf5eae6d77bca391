"""The admin's entry pages in Chromium, for behavior that depends on the browser or on styles."""

import pytest
from playwright.sync_api import expect

from tests.support.clients.admin_browser import SUPERUSER
from tests.support.clients.chromium import PHONE, Visit, logged_in
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

SCRIPT = '\n#!/bin/sh\nif true; then\n    echo  "Größe"\nfi\n'


@pytest.fixture(scope="module")
def node(browser, tmp_path_factory):
    data_dir = tmp_path_factory.mktemp("entries") / "node"
    with NodeProcess(free_port(), data_dir, settings=SUPERUSER) as node:
        yield node


@pytest.fixture
def page(browser, node):
    """The list of entries, after logging in."""
    visit = Visit(browser, node.port)
    page = logged_in(visit, "admin/gossip/entryrow/")
    page.wait_for_selector("#changelist")
    yield page
    visit.close()


def test_browser_asks_before_leaving_unsaved_edit(page):
    asked = []
    page.on("dialog", lambda dialog: asked.append(dialog.type))
    add = f"{page.url}add/"
    page.goto(add)
    page.click("#id_key")
    page.goto(add)
    assert asked == []
    page.get_by_label("Value").press_sequentially("{")
    page.reload()
    assert asked == ["beforeunload"]
    page.get_by_label("Value").press_sequentially("{")
    with page.expect_navigation():
        page.click("[name=_save]")
    assert len(asked) == 1
    page.locator(".errornote").click()
    page.goto(add)
    assert len(asked) == 2


def test_json_suggestion_copied_from_error_message_preserves_indentation(page, node):
    page.get_by_role("link", name="Add entry").first.click()
    page.fill("#id_key", "copied")
    page.fill("#id_value", SCRIPT)
    page.click("[name=_save]")
    # `inner_text()` returns the text as it is displayed, which is what the user would copy.
    page.fill("#id_value", page.locator(".errorlist").inner_text().partition("so type ")[2])
    page.click("[name=_save]")
    expect(page.locator(".messagelist")).to_contain_text("was added")
    assert node.client.data()["copied"] == SCRIPT


def test_editing_plain_text_value_preserves_whitespace(page, node):
    node.client.set("edited", SCRIPT)
    page.reload()
    page.locator("#result_list").get_by_role("link", name="edited").click()
    expect(page.get_by_label("Plain text")).to_be_checked()
    page.fill("#id_value", page.input_value("#id_value").replace("true", "false"))
    page.click("[name=_save]")
    expect(page.locator(".messagelist")).to_contain_text("was changed")
    assert node.client.data()["edited"] == SCRIPT.replace("true", "false")


def test_cancelling_bulk_delete_keeps_search(page, node):
    node.client.set("kept/key", 1)
    page.fill("#searchbar", "kept/")
    with page.expect_navigation():
        page.press("#searchbar", "Enter")
    page.check(".action-select")
    page.select_option("[name=action]", "delete_selected")
    page.click("[name=index]")
    page.get_by_role("link", name="No, go back").click()
    expect(page.locator("#searchbar")).to_have_value("kept/")


def test_history_does_not_split_words_on_phone(page, node):
    node.client.set("logged", 1)
    entry = f"{page.url}logged/"
    page.set_viewport_size(PHONE)
    page.goto(f"{entry}delete/")
    page.get_by_role("button", name="Yes").click()
    expect(page.locator(".messagelist")).to_contain_text("was deleted")
    page.goto(f"{entry}history/")
    count_lines = """cell => {
        const range = new Range();
        range.selectNodeContents(cell);
        return range.getClientRects().length;
    }"""
    assert page.get_by_role("cell", name="Deleted.").evaluate(count_lines) == 1


def test_back_button_does_not_pair_old_text_with_new_version(page, node):
    node.client.set("revisited", "old")
    page.goto(f"{page.url}revisited/change/")
    page.fill("#id_value", '"mine"')
    with page.expect_navigation():
        page.click(".historylink")
    node.client.set("revisited", "theirs")
    eventually(lambda: "theirs" in page.request.get(page.url.replace("history", "change")).text())
    page.go_back()
    with page.expect_navigation():
        page.click("[name=_save]")
    assert node.client.data()["revisited"] == "theirs"


def test_very_large_paste_is_explained_in_words(page, node):
    visit = Visit(page.context.browser, node.port, storage_state=page.context.storage_state())
    visit.silence_expected = True
    form = visit.open("admin/gossip/entryrow/add/", live=False)
    # Hide the field, because laying out this much text is slow.
    form.locator("#id_value").evaluate("it => { it.hidden = true; it.value = '1'.repeat(5e6); }")
    with form.expect_navigation():
        form.click("[name=_save]")
    assert form.inner_text("body").startswith("Nothing was saved, because the form is larger")
    visit.close()
