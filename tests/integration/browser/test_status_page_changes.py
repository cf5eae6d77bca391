"""The status page while keys, tokens, the connection or the color scheme change."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from hashlib import sha256

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from gossip.dashboard.queries import ROWS
from tests.support.clients.chromium import Visit
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

TOKEN = "a-token-of-the-test"
READ_TOKEN = "a-token-that-only-reads"
SCOPED_TOKEN = "a-token-for-other-keys"


@pytest.fixture(scope="module")
def node(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(free_port(), tmp_path_factory.mktemp("changes") / "node") as node:
        yield node


@pytest.fixture
def visit(browser: Browser, node: NodeProcess) -> Iterator[Visit]:
    visit = Visit(browser, node.port, locale="en-GB", timezone_id="UTC")
    visit.silence_expected = True
    visit.confirms = r"Delete .+ on all nodes\?"
    yield visit
    visit.close()


def expanded(page: Page, key: str) -> Locator:
    row = page.locator(f'.entry[data-name="{key}"]')
    row.locator("summary").click()
    return row


def editing(visit: Visit, node: NodeProcess, key: str) -> Locator:
    """Create a key, type `"mine"` as its new value, and return its row."""
    node.client.set(key, "first")
    row = expanded(visit.open(f"?view=keys&flat=1&prefix={key.partition('/')[0]}/"), key)
    row.get_by_label("New value").fill('"mine"')
    return row


def save(row: Locator) -> None:
    row.get_by_role("button", name="Save").click()


def set_hidden(page: Page, hidden: bool) -> None:
    page.evaluate(
        """value => {
            Object.defineProperty(document, "hidden", {value, configurable: true});
            document.dispatchEvent(new Event("visibilitychange"));
        }""",
        hidden,
    )


def test_draft_survives_deletion_and_can_recreate_key(visit: Visit, node: NodeProcess) -> None:
    row = editing(visit, node, "deleted/k")
    node.client.delete("deleted/k")
    expect(row.get_by_text("no longer lists this key")).to_be_visible()
    expect(row.get_by_label("New value")).to_be_focused()
    save(row)
    expect(row.get_by_role("status")).to_contain_text("Nothing was saved")
    assert "deleted/k" not in node.client.data()
    save(row)
    expect(row.get_by_role("status")).to_have_text("Saved.")
    expect(row.get_by_text("no longer lists this key")).to_be_hidden()
    assert node.client.data()["deleted/k"] == "mine"


def test_draft_pushed_to_next_page_stays_until_discarded(visit: Visit, node: NodeProcess) -> None:
    row = editing(visit, node, "pushed/z")
    for number in range(ROWS):
        node.client.set(f"pushed/{number}", number)
    node.client.set("pushed/z", "theirs")
    expect(row.locator("pre")).to_have_text('"theirs"')
    expect(row.get_by_text("belongs to another page")).to_be_visible()
    expect(row.get_by_label("New value")).to_have_value('"mine"')
    expect(row.get_by_label("New value")).to_be_focused()
    row.get_by_role("button", name="Discard").click()
    expect(row).to_have_count(0)


def test_draft_survives_value_becoming_too_large_to_edit(visit: Visit, node: NodeProcess) -> None:
    row = editing(visit, node, "grown/k")
    node.client.set("grown/k", "x" * 20_000)
    expect(row).to_contain_text("Showing the first")
    expect(row.get_by_label("New value")).to_be_visible()
    expect(row.get_by_label("New value")).to_have_value('"mine"')


def test_rejected_token_is_requested_again(browser: Browser, tmp_path) -> None:
    scoped = tmp_path / "tokens.toml"
    digest = sha256(SCOPED_TOKEN.encode()).hexdigest()
    scoped.write_text(f'[shop]\nsha256 = "{digest}"\nwrite = ["shop/"]\n')
    settings = {
        "GOSSIP_API_TOKENS": TOKEN,
        "GOSSIP_READ_TOKENS": READ_TOKEN,
        "GOSSIP_TOKENS_FILE": str(scoped),
    }
    with NodeProcess(free_port(), tmp_path / "node", settings=settings) as node:
        node.client.request("PUT", "/gossip/data/k", b"1", Authorization=f"Bearer {TOKEN}")
        login = {"username": "anybody", "password": READ_TOKEN}
        visit = Visit(browser, node.port, http_credentials=login)
        visit.silence_expected, visit.confirms = True, r"Delete .+ on all nodes\?"
        row = expanded(visit.open("?view=keys"), "k")
        row.get_by_role("button", name="Delete").click()
        prompt = row.get_by_label("Type a token")
        for wrong in (READ_TOKEN, SCOPED_TOKEN, "mistyped", f"“{TOKEN}”"):
            prompt.fill(wrong)
            prompt.press("Enter")
            expect(prompt).to_have_value("")
            expect(row.get_by_role("status")).to_contain_text("That token wasn't accepted")
            assert visit.page.evaluate("sessionStorage.length") == 0
        prompt.fill(TOKEN)
        prompt.press("Enter")
        expect(row).to_have_count(0)
        visit.close()


def test_double_click_on_slow_link_saves_once(visit: Visit, node: NodeProcess) -> None:
    row, held = editing(visit, node, "slow/k"), []
    visit.page.route("**/gossip/data/**", lambda route, _request: held.append(route))
    row.get_by_role("button", name="Save").dblclick()
    # An update of the page must not enable the button again.
    node.client.set("slow/other", 1)
    expect(visit.page.locator(".entry")).to_have_count(2)
    expect(row.get_by_role("button", name="Save")).to_be_disabled()
    [write] = held
    write.continue_()
    expect(row.get_by_role("status")).to_have_text("Saved.")


def test_saved_message_disappears_on_typing(visit: Visit, node: NodeProcess) -> None:
    row = editing(visit, node, "typed/k")
    save(row)
    expect(row.locator(".said")).to_have_text("Saved.")
    row.get_by_label("New value").fill("2")
    expect(row.locator(".said")).to_be_empty()


def test_conflict_is_reported_again_after_another_edit(visit: Visit, node: NodeProcess) -> None:
    row = editing(visit, node, "twice/k")
    for theirs in ("second", "third"):
        node.client.set("twice/k", theirs)
        expect(row.locator("pre")).to_have_text(f'"{theirs}"')
        with visit.page.expect_response("**/gossip/data/**"):
            save(row)
        assert node.client.data()["twice/k"] == theirs
        expect(row.get_by_role("status")).to_contain_text("somebody else changed this key")
        row.get_by_label("New value").fill(f'"mine and {theirs}"')


@pytest.mark.parametrize(("button", "done"), [("Save", "Saved."), ("Delete", "Deleted focused/k.")])
def test_change_after_focusing_field_is_reported_once(visit: Visit, node, button, done) -> None:
    node.client.set("focused/k", "first")
    row = expanded(visit.open("?view=keys&flat=1&prefix=focused/"), "focused/k")
    row.get_by_label("New value").click()
    row.get_by_label("New value").blur()
    node.client.set("focused/k", "theirs")
    expect(row.locator("pre")).to_have_text('"theirs"')
    if button == "Save":
        row.get_by_label("New value").fill('"mine"')
    row.get_by_role("button", name=button).click()
    expect(row.get_by_role("status")).to_contain_text("somebody else changed this key")
    row.get_by_role("button", name=button).click()
    expect(visit.page.get_by_text(done)).to_be_visible()


@pytest.mark.parametrize("size", [1, 20_000])
def test_deletion_is_confirmed_for_any_size(visit: Visit, node: NodeProcess, size: int) -> None:
    node.client.set("sized/k", "x" * size)
    row = expanded(visit.open("?view=keys&flat=1&prefix=sized/"), "sized/k")
    expect(row.get_by_role("button")).to_have_count(2 if size == 1 else 1)
    row.get_by_role("button", name="Delete").click()
    expect(visit.page.get_by_text("Deleted sized/k.")).to_be_in_viewport()
    assert "sized/k" not in node.client.data()


def test_tab_returning_to_frozen_node_shows_last_response(visit: Visit, node: NodeProcess) -> None:
    page, morning = visit.page, datetime(2030, 1, 1, 9, tzinfo=UTC)
    page.clock.set_fixed_time(morning)
    healthy = visit.open().get_by_role("heading", level=1).inner_text()
    set_hidden(page, True)
    with node.paused():
        page.clock.set_fixed_time(morning + timedelta(hours=1))
        set_hidden(page, False)
        assert page.locator("#live").inner_text() != "Live"
        expect(page.get_by_role("alert")).to_contain_text("has not responded since 09:00:00")
        assert page.title().startswith("Not reachable")
        assert healthy not in page.title()
    expect(page.locator("#live")).to_have_text("Live")
    assert page.title().startswith(healthy)


def test_rejected_login_is_not_shown_as_outage(visit: Visit) -> None:
    page = visit.open()
    page.route(page.url, lambda route: route.fulfill(status=401, json={}))
    expect(page.get_by_role("alert")).to_contain_text("Reload the page to log in")
    expect(page.locator("#live")).to_have_text("Access denied")


def test_charts_fit_columns_and_follow_color_scheme(visit: Visit) -> None:
    page = visit.page
    # A node records only one sample a minute, so supply the table's rows and the samples.
    rows = "".join(f'<tr data-series="keys{n}"><th>Keys</th></tr>' for n in range(3))
    sample = {f"keys{n}": 1 for n in range(3)}
    history = [{"at": f"2030-01-01T09:0{minute}:00Z", "sample": sample} for minute in (1, 0)]

    def add_rows(route) -> None:
        response = route.fetch()
        body = response.text().replace("</main>", f"<table>{rows}</table></main>")
        route.fulfill(response=response, body=body)

    page.route("**/?view=history", add_rows)
    page.route("**/gossip/history?*", lambda route: route.fulfill(json={"history": history}))
    visit.open("?view=history")
    figures = page.locator("#charts figure")
    expect(figures.nth(2).locator("canvas")).to_be_visible()
    eventually(
        lambda: figures.evaluate_all("all => all.every(f => f.scrollWidth <= f.clientWidth)")
    )

    def picture() -> str:
        return figures.first.locator("canvas").evaluate("canvas => canvas.toDataURL()")

    light = picture()
    page.emulate_media(color_scheme="dark")
    eventually(lambda: picture() != light)
