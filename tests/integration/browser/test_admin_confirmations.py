"""Leaving the admin's confirmation of a delete, in one process and under Daphne with a worker."""

from contextlib import closing

import pytest
from playwright.sync_api import expect

from tests.support.clients.admin_browser import SUPERUSER
from tests.support.clients.chromium import Visit, logged_in
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.full


@pytest.fixture(scope="module", params=["one process", "daphne"])
def node(browser, request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("confirmations") / "node"
    if request.param == "one process":
        with NodeProcess(free_port(), directory, settings=SUPERUSER) as node:
            yield node
    else:
        with ScaledNode(directory, web=1, workers=1, settings=SUPERUSER) as scaled:
            yield scaled.web[0]


@pytest.fixture
def page(browser, node):
    with closing(Visit(browser, node.port)) as visit:
        page = logged_in(visit, "admin/gossip/entryrow/")
        page.wait_for_selector("#changelist")
        yield page


@pytest.mark.parametrize("way", ["link", "history"])
def test_going_back_does_not_tick_other_keys(page, node, way):
    for name in "bcd":
        node.client.set(f"{way}/{name}", 1)
    page.goto(f"{page.url}?q={way}/")
    chosen = {f"{way}/c", f"{way}/d"}
    for key in chosen:
        page.check(f'[name=_selected_action][value="{key}"]')
    page.select_option("[name=action]", "delete_selected")
    page.get_by_role("button", name="Run").click()
    back = page.get_by_role("link", name="No, go back")
    expect(back).to_be_visible()
    node.client.set(f"{way}/a", 1)
    with page.expect_navigation():
        (back.click if way == "link" else page.go_back)()
    ticked = page.locator("[name=_selected_action]:checked").all()
    assert {box.get_attribute("value") for box in ticked} in (set(), chosen)


def test_going_back_after_conflict_leaves_confirmation(page, node):
    node.client.set("contested", 1)
    page.goto(f"{page.url}contested/change/")
    page.click(".deletelink")
    confirm = page.get_by_role("button", name="Yes, delete it")
    expect(confirm).to_be_visible()
    node.client.set("contested", 2)
    confirm.click()
    expect(page.locator(".messagelist")).to_contain_text("somebody changed")
    page.get_by_role("link", name="No, go back").click()
    expect(page.locator("#id_value")).to_have_value("2")


def test_time_as_admin_shows_it_is_accepted_and_distant_one_names_latest(page):
    page.goto(f"{page.url}add/")
    page.fill("#id_key", "expiring")
    page.fill("#id_value", "1")
    for expiry, message in (
        ("9999-01-01 00:00", "time before"),
        ("2100-02-01 12:00:00 UTC", "added"),
    ):
        page.fill("#id_expiry", expiry)
        page.click("[name=_save]")
        expect(page.locator("#content-start")).to_contain_text(message)
