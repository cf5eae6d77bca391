"""The API page and the admin in a browser, on a real node."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from gossip.api.schema import document
from tests.support.clients.admin_browser import SUPERUSER
from tests.support.clients.chromium import PHONE, Visit, logged_in
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.full

POD = "billing-worker-7d9f8b6c5-x2k4q"


@pytest.fixture(scope="module")
def node(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    settings = SUPERUSER | {
        "GOSSIP_NODE_NAME": POD,
        "GOSSIP_REGION": "eu-central-1",
        "GOSSIP_TAGS": "http=billing.example.com:8080",
    }
    data_dir = tmp_path_factory.mktemp("pages") / "node"
    with NodeProcess(free_port(), data_dir, settings=settings) as node:
        yield node


@pytest.fixture
def visit(browser: Browser, node: NodeProcess) -> Iterator[Visit]:
    visit = Visit(browser, node.port)
    yield visit
    visit.close()


def test_api_docs_page_lists_every_operation_and_can_send_request(
    visit: Visit, node: NodeProcess
) -> None:
    node.client.set("k", 1)
    page = visit.open("api/docs", live=False)
    operations = sum(
        method in {"get", "post", "put", "delete"}
        for path in document()["paths"].values()
        for method in path
    )
    expect(page.locator(".opblock")).to_have_count(operations)
    expect(page.get_by_role("button", name="Schemas")).to_have_attribute("aria-expanded", "false")
    health = page.locator("#operations-cluster-get_gossip_health")
    health.locator(".opblock-summary-control").click()
    health.get_by_role("button", name="Try it out").click()
    health.get_by_role("button", name="Execute").click()
    expect(health.locator(".live-responses-table").first).to_contain_text("isolated")


@pytest.mark.parametrize(
    ("operation", "response"),
    [
        ("data-post_gossip_batch", '"results"'),
        ("messages-post_gossip_messages", '"sent"'),
        ("messages-post_gossip_messages_", "event:"),
    ],
)
def test_prefilled_body_in_api_docs_is_accepted(visit, operation, response):
    block = visit.open("api/docs", live=False).locator(f"#operations-{operation}")
    block.locator(".opblock-summary-control").click()
    block.get_by_role("button", name="Try it out").click()
    block.get_by_role("button", name="Execute").click()
    expect(block.locator(".live-responses-table").first).to_contain_text(response)


def test_api_docs_page_links_to_status_page(visit: Visit) -> None:
    page = visit.open("api/docs", live=False)
    page.get_by_role("link", name="Status page").click()
    expect(page.locator("#node-name")).to_have_text(POD)


def test_members_table_has_aligned_cells_and_region_column(visit: Visit) -> None:
    page = visit.open("?view=members")
    cells = page.locator(".member > *")
    assert len({cell.bounding_box()["height"] for cell in cells.all()}) == 1
    headings = page.locator("thead th").all_inner_texts()
    expect(cells.nth(headings.index("Region"))).to_have_text("eu-central-1")


def test_entry_can_be_added_in_admin(visit: Visit, node: NodeProcess) -> None:
    page = logged_in(visit)
    page.get_by_role("link", name="Entries").first.click()
    page.get_by_role("link", name="Add entry").first.click()
    page.get_by_label("Key").fill("by/hand")
    page.get_by_label("Value:").fill('{"a": [1, 2]}')
    page.get_by_role("button", name="Save", exact=True).click()
    expect(page.locator(".messagelist")).to_contain_text("was added")
    expect(page.get_by_role("link", name="by/hand").first).to_be_visible()
    assert node.client.data()["by/hand"] == {"a": [1, 2]}
    page.get_by_role("link", name="Members").first.click()
    expect(page.get_by_role("cell", name="this node")).to_be_visible()


def test_entry_list_columns_fit_laptop_screen(visit: Visit, node: NodeProcess) -> None:
    node.client.request("PUT", "/gossip/data/services/billing/address?ttl=600", b'"10.0.0.7:8080"')
    page = logged_in(visit, "admin/gossip/entryrow/")
    expect(page.locator("td.field-listed_time").first).to_contain_text(POD)
    assert page.locator(".results").evaluate("it => it.scrollWidth - it.clientWidth") == 0


def test_member_list_columns_fit_laptop_screen(visit: Visit) -> None:
    page = logged_in(visit, "admin/gossip/peerrow/")
    assert page.locator(".results").evaluate("it => it.scrollWidth - it.clientWidth") == 0


@pytest.mark.parametrize("path", ["gossip/peerrow/", "gossip/historyrow/", "gossip/noderow/"])
def test_admin_page_fits_phone_screen(visit: Visit, path: str) -> None:
    visit.page.set_viewport_size({"width": PHONE["width"], "height": PHONE["height"]})
    page = logged_in(visit, f"admin/{path}")
    expect(page.locator("#content-main")).to_be_visible()
    assert page.evaluate("document.documentElement.scrollWidth") == PHONE["width"]


@pytest.mark.parametrize("width", [1280, 390])
def test_node_page_shows_each_value_next_to_its_label(visit: Visit, width: int) -> None:
    visit.page.set_viewport_size({"width": width, "height": 800})
    row = logged_in(visit, "admin/gossip/noderow/").locator(".form-row", has_text="Uptime")
    label, value = row.locator("label").bounding_box(), row.locator(".readonly").bounding_box()
    assert value["x"] >= label["x"] + label["width"]
    assert row.evaluate("it => it.scrollWidth - it.clientWidth") == 0


def test_login_page_has_heading(visit: Visit) -> None:
    expect(visit.open("admin/", live=False).get_by_role("heading", level=1)).to_have_text("Log in")


def test_user_form_fields_have_screen_reader_labels(visit: Visit) -> None:
    page = logged_in(visit, "admin/auth/user/1/change/")
    expect(page.get_by_label("Date:")).to_have_count(2)
    expect(page.get_by_label("Time:")).to_have_count(2)
    for field in "groups", "user permissions":
        name = f"Type into this box to filter down the list of available {field}."
        expect(page.get_by_role("img", name=name)).to_be_visible()
        expect(page.get_by_role("textbox", name=name)).to_be_visible()
