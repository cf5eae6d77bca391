"""Writing from the status page and the API docs, in one process and under Daphne with a worker."""

import json
from contextlib import ExitStack, closing

import pytest
from playwright.sync_api import expect

from gossip.dashboard.queries import ROWS
from tests.support.clients.chromium import Visit
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.full

TOKEN = "a-token-of-the-test"
BEARER = {"Authorization": f"Bearer {TOKEN}"}


@pytest.fixture(scope="module", params=["one process", "daphne"])
def node(browser, request, tmp_path_factory):
    directory, settings = tmp_path_factory.mktemp("edits") / "node", {"GOSSIP_API_TOKENS": TOKEN}
    if request.param == "one process":
        with NodeProcess(free_port(), directory, settings=settings) as node:
            yield node
        return
    with ExitStack() as stack:
        scaled = ScaledNode(directory, web=1, workers=1, settings=settings)
        stack.callback(scaled.kill)
        scaled.bring_up()
        yield scaled.web[0]


@pytest.fixture
def visit(browser, node):
    with closing(Visit(browser, node.port)) as visit:
        visit.silence_expected, visit.confirms = True, r"Delete .+ on all nodes\?"
        # Log in once, as a person does. Playwright's `http_credentials` would log in again whenever
        # the browser has dropped the login.
        visit.page.goto(f"http://anybody:{TOKEN}@localhost:{node.port}/")
        yield visit


def put(node, key, value):
    assert node.client.request("PUT", f"/gossip/data/{key}", b"%d" % value, **BEARER).status < 300


def stored(node, key):
    return node.client.request("GET", "/gossip/data", **BEARER).json["data"].get(key)


def opened(visit, node, key, *, has_token=True):
    """Create a key with the value 1, and return its expanded row."""
    put(node, key, 1)
    if has_token:
        visit.page.evaluate("token => sessionStorage.setItem('gossip-token', token)", TOKEN)
    row = visit.open(f"?view=keys&prefix={key}").locator(".entry")
    row.locator("summary").click()
    return row


def save(row, text=None):
    if text:
        row.get_by_label("New value").fill(text)
    row.get_by_role("button", name="Save").click()


def type_token(row, token):
    row.get_by_label("Type a token").fill(token)
    row.get_by_label("Type a token").press("Enter")


def test_browser_asks_before_leaving_only_while_edit_is_unsaved(visit, node):
    row, page = opened(visit, node, "leaving"), visit.page
    row.get_by_label("New value").fill("2")
    page.get_by_role("link", name="Counters", exact=True).click(no_wait_after=True)
    expect(row.get_by_label("New value")).to_have_value("2")
    save(row)
    expect(row.locator(".said")).to_have_text("Saved.")
    assert visit.complaints == ["dialog: "]
    visit.complaints.clear()
    page.get_by_role("link", name="Counters", exact=True).click()
    expect(page.locator("#counters-title")).to_be_visible()


@pytest.mark.parametrize("mistakes", [[], ["mistyped"], [""]], ids=["none", "mistyped", "empty"])
def test_first_save_asks_for_token_and_keeps_browser_logged_in(visit, node, mistakes):
    row, writes = opened(visit, node, "login", has_token=False), []
    visit.page.on("request", lambda sent: sent.method == "PUT" and writes.append(sent))
    save(row, "2")
    for mistake in mistakes:
        with visit.page.expect_response("**/gossip/data/*"):
            type_token(row, mistake)
        expect(row.get_by_label("Type a token")).to_be_empty()
    type_token(row, TOKEN)
    expect(row.locator(".said")).to_have_text("Saved.")
    expect(row.locator("pre")).to_have_text("2")
    expect(visit.page.locator("#live")).to_have_text("Live")
    assert len(writes) == len(mistakes) + 1


def test_forgotten_token_is_requested_again(visit, node):
    row, forget = opened(visit, node, "forget"), visit.page.get_by_text("Forget token")
    forget.click()
    expect(forget).to_be_hidden()
    save(row, "2")
    assert stored(node, "forget") == 1
    type_token(row, TOKEN)
    expect(forget).to_be_visible()


@pytest.mark.parametrize(("button", "result"), [("Save", 0), ("Delete", None)])
def test_second_try_succeeds_for_key_that_keeps_changing(visit, node, button, result):
    row, values = opened(visit, node, "busy"), iter([2, 3])

    def write_first(route):
        put(node, "busy", next(values))
        route.continue_()

    visit.page.route("**/gossip/data/*", write_first)
    row.get_by_label("New value").fill("0")
    row.get_by_role("button", name=button).click()
    expect(row.locator(".said")).to_contain_text(f"{button} again")
    assert stored(node, "busy") == 2
    with visit.page.expect_response("**/gossip/data/*"):
        row.get_by_role("button", name=button).click()
    assert stored(node, "busy") == result


def test_slow_double_click_does_not_overwrite_concurrent_change(visit, node):
    row = opened(visit, node, "doubled")
    row.get_by_label("New value").fill("0")
    put(node, "doubled", 2)
    save(row)
    expect(row.locator(".said")).to_contain_text("Save again")
    row.get_by_role("button", name="Save").hover()
    visit.page.mouse.down(click_count=2)
    visit.page.mouse.up(click_count=2)
    assert "Save again" in row.locator(".said").inner_text()
    assert stored(node, "doubled") == 2


def test_own_unanswered_write_is_not_blamed_on_somebody_else(visit, node):
    row = opened(visit, node, "unanswered")

    def lose_response(route):
        put(node, "unanswered", int(route.request.post_data))
        route.abort("timedout")

    visit.page.route("**/gossip/data/*", lose_response, times=1)
    save(row, "2")
    expect(row.locator(".said")).to_contain_text("didn't respond")
    save(row)
    expect(row.locator(".said")).to_contain_text("your earlier attempt")
    expect(row.locator(".said")).not_to_contain_text("somebody else")


def test_confirmations_disappear_when_key_changes_again(visit, node):
    row = opened(visit, node, "confirmed")
    save(row, "2")
    expect(row.locator(".said")).to_have_text("Saved.")
    put(node, "confirmed", 3)
    expect(row.locator(".said")).to_have_text("This key has changed since you saved it.")
    row.get_by_role("button", name="Delete").click()
    expect(visit.page.locator("#outcome")).to_have_text("Deleted confirmed.")
    put(node, "confirmed", 4)
    expect(visit.page.locator("#outcome")).to_be_empty()


def test_mistyped_login_is_told_about_token(node):
    answer = node.client.request("GET", "/", Authorization="Basic b3BlcmF0b3I6eA==")
    assert answer.status == 401
    assert answer.json["message"].endswith("The password that you sent isn't one of these tokens")


def trying(visit, operation):
    page = visit.open("api/docs", live=False)
    page.get_by_role("button", name="Authorize", exact=True).click()
    page.locator(".auth-container input").fill(TOKEN)
    page.get_by_role("button", name="Apply credentials").click()
    page.locator(".btn-done").click()
    block = page.locator(f"[id^=operations-][id$=-{operation}]")
    block.locator(".opblock-summary-control").click()
    block.get_by_role("button", name="Try it out").click()
    return block


def test_api_docs_write_key_that_is_typed_as_described(visit, node):
    block = trying(visit, "put_gossip_data__key_")
    field = block.locator("tr[data-param-name=key]")
    expect(field).to_contain_text("Don't encode it")
    field.locator("input").fill("docs/50% off/")
    block.get_by_role("button", name="Execute").click()
    expect(block.locator(".live-responses-table").first).to_contain_text("201")
    assert stored(node, "docs/50% off/") is not None


@pytest.mark.parametrize("stream", ["events", "messages"])
def test_api_docs_show_curl_command_for_endless_stream(visit, node, stream):
    block = trying(visit, f"get_gossip_{stream}")
    block.get_by_role("button", name="Execute").click()
    expect(block.locator(".live-responses-table").first).to_contain_text("can't be tried here")
    expect(block.locator(".curl-command")).to_contain_text("curl -N")
    expect(block.locator(".curl-command")).to_contain_text(f":{node.port}/gossip/{stream}")
    expect(block.locator(".loading-container")).to_have_count(0)


def fail_refreshes(page):
    page.route(lambda url: "view=keys" in url, lambda route: route.abort())


def test_saved_message_says_that_refresh_failed_until_page_recovers(visit, node):
    row = opened(visit, node, "unrefreshed")
    fail_refreshes(visit.page)
    save(row, "2")
    expect(row.locator(".said")).to_contain_text("Saved. The page couldn't be refreshed")
    visit.page.unroute_all()
    expect(row.locator("pre")).to_have_text("2")
    expect(row.locator(".said")).to_have_text("Saved.")


def test_conflict_without_refresh_does_not_offer_to_overwrite_unseen_value(visit, node):
    row = opened(visit, node, "unseen")
    row.get_by_label("New value").fill("3")
    fail_refreshes(visit.page)
    put(node, "unseen", 2)
    for _ in range(2):
        with visit.page.expect_response(lambda response: response.status == 412):
            save(row)
        expect(row.locator(".said")).to_contain_text("couldn't load its current value")
    assert stored(node, "unseen") == 2


def test_focus_is_on_save_after_success_and_on_value_after_refusal(visit, node):
    row = opened(visit, node, "keyboard")
    value, button = row.get_by_label("New value"), row.get_by_role("button", name="Save")
    value.fill("2")
    button.press("Enter")
    expect(row.locator(".said")).to_have_text("Saved.")
    expect(button).to_be_focused()
    value.fill("4")
    put(node, "keyboard", 3)
    button.press("Enter")
    expect(row.locator(".said")).to_contain_text("somebody else")
    expect(value).to_be_focused()


def test_focus_is_on_large_value_after_save_and_after_refused_delete(visit, node):
    row = opened(visit, node, "bulky")
    row.get_by_label("New value").fill(json.dumps("x" * 20_000))
    row.get_by_role("button", name="Save").press("Enter")
    expect(row.locator(".said")).to_have_text("Saved.")
    expect(row.locator("pre")).to_be_focused()
    # The delete names the version that the form had when it received the focus.
    row.get_by_role("button", name="Delete").focus()
    body = json.dumps("y" * 20_000).encode()
    assert node.client.request("PUT", "/gossip/data/bulky", body, **BEARER).status < 300
    visit.page.keyboard.press("Enter")
    expect(row.locator(".said")).to_contain_text("somebody else")
    expect(row.locator("pre")).to_be_focused()


def test_delete_confirmation_names_key(visit, node):
    visit.confirms = r"Delete named on all nodes\?"
    opened(visit, node, "named").get_by_role("button", name="Delete").click()
    expect(visit.page.locator("#outcome")).to_have_text("Deleted named.")


def test_page_of_folders_says_that_more_may_follow(visit, node):
    keys = ["mixed/a/k", *(f"mixed/k{number}" for number in range(ROWS)), "mixed/users/k"]
    body = json.dumps({"writes": [{"key": key, "value": 1} for key in keys]}).encode()
    assert node.client.request("POST", "/gossip/batch", body, **BEARER).status == 200
    page = visit.open("?view=keys&prefix=mixed/")
    page.locator("#more-folders a").click()
    expect(page.locator("#folders")).to_contain_text("users/")
    expect(page.locator("#more-folders")).to_have_count(0)


def executed(visit, operation, **parameters):
    """Run an operation in the API docs, and return its section."""
    block = visit.open("api/docs", live=False).locator(f"#operations-{operation}")
    block.locator(".opblock-summary-control").click()
    block.get_by_role("button", name="Try it out").click()
    for name, value in parameters.items():
        block.locator(f"[data-param-name={name}] input").fill(value)
    block.get_by_role("button", name="Execute").click()
    return block


def test_write_from_api_docs_before_authorize_keeps_login(visit):
    block = executed(visit, "data-post_gossip_batch")
    response = block.locator(".live-responses-table").first
    expect(response).to_contain_text("Click Authorize")
    expect(response).not_to_contain_text("proxy")
    expect(block.locator(".curl-command")).not_to_contain_text("Gossip-Page")
    assert visit.page.evaluate("fetch('/gossip/data').then(answer => answer.status)") == 200


def test_short_response_in_api_docs_is_plain_and_uncovered_on_phone(visit, node):
    put(node, "short", 1)
    visit.page.set_viewport_size({"width": 390, "height": 800})
    block = executed(visit, "data-get_gossip_data__key_", key="short")
    body = block.locator(".live-responses-table .highlight-code").first
    expect(body).to_contain_text("data")
    # Highlighting would add an element for each token, which takes seconds for a long listing.
    expect(body.locator("pre span")).to_have_count(0)
    bottom = body.locator("pre").evaluate("""pre => {
        const text = document.createRange();
        text.selectNodeContents(pre);
        return text.getBoundingClientRect().bottom;
    }""")
    assert bottom <= body.get_by_role("button", name="Download").bounding_box()["y"]


@pytest.mark.parametrize("width", [375, 800])
def test_members_show_version_region_and_data_on_narrow_screen(visit, width):
    visit.page.set_viewport_size({"width": width, "height": 800})
    page = visit.open("?view=members")
    expect(page.locator(".member [data-label=Version]")).to_be_in_viewport(ratio=1)
    for name in "Version", "Region", "Data":
        expect(page.get_by_role("columnheader", name=name)).to_be_in_viewport(ratio=1)
