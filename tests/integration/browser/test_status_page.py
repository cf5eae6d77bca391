"""The status page in a browser, on real nodes."""

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from django.template.loader import render_to_string
from playwright.sync_api import Browser, Page, Route, expect

from gossip.dashboard.queries import VIEWS
from tests.support.clients.chromium import DESKTOP, PHONE, Visit
from tests.support.clients.node_client import dialed
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

Open = Callable[..., Visit]

TOKEN = "a-token-of-the-test"
HOSTILE = "\"'><img src=/x onerror=alert(1)><script>alert(2)</script>&amp;\u202e\u0000"


@pytest.fixture(scope="module")
def shared(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    settings = {"GOSSIP_INTERVAL": "500"}
    with Cluster(tmp_path_factory.mktemp("nodes"), 3, settings=settings) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared: Cluster) -> Cluster:
    shared.revive()
    return shared


@pytest.fixture
def visit(browser: Browser, cluster: Cluster) -> Iterator[Open]:
    """A function that starts a browser session on the first node. Sessions close after the test."""
    with ExitStack() as closing:

        def make(**options: Any) -> Visit:
            made = Visit(browser, cluster.nodes[0].port, **options)
            closing.callback(made.close)
            return made

        yield make


def member(page: Page, node_id: str) -> Any:
    return page.locator(f'#members tr[data-name="{node_id}"]')


def entry(page: Page, key: str) -> Any:
    return page.locator("#entries > li").filter(has=page.get_by_text(key, exact=True))


def test_peer_failure_and_recovery_appear_without_reload(cluster: Cluster, visit: Open) -> None:
    visited = visit()
    page, overview = visited.open("?view=members"), visit().open()
    other = cluster.nodes[1]
    other_id = other.client.node_id()
    headline, happened = overview.get_by_role("heading", level=1), overview.locator("#happened")
    status = member(page, other_id).locator(".badge")
    expect(status).to_have_text("active")
    expect(headline).to_have_text("Both other members are active")

    page.locator("#member").focus()
    other.kill()
    expect(status).to_have_text("suspected")
    expect(headline).to_contain_text("is suspected, silent since")
    expect(overview.locator("#counts")).to_have_text("1 active, 1 suspected")
    expect(page.locator("#verdict")).to_contain_text("is suspected")
    expect(page.locator("#member")).to_be_focused()
    # The suspected member is listed first, regardless of its name.
    expect(page.locator("#members tr").first).to_have_attribute("data-name", other_id)
    expect(happened).to_contain_text("is suspected")
    other.start()
    expect(status).to_have_text("active")
    expect(happened).to_contain_text("is active again")
    other.stop()
    expect(status).to_have_text("left")
    expect(headline).to_have_text("The other member is active")
    other.start()
    expect(status).to_have_text("active")
    assert visited.stayed()


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    node = NodeProcess(free_port(), tmp_path / "node")
    node.start()
    yield node
    node.kill()


def test_new_peer_with_html_in_name_appears_escaped(browser: Browser, node: NodeProcess) -> None:
    node.wait_ready()
    visited = Visit(browser, node.port)
    page = visited.open("?view=members")
    name = HOSTILE.replace("\0", "")
    with dialed(node.port, name) as peer:
        peer.join(region=name, version=name, software=name)
        row = page.locator("#members tr").filter(has_text="onerror")
        expect(row.locator(".badge")).to_have_text("active")
        expect(row).to_contain_text("<script>alert(2)</script>")
        assert page.locator("#members img, #members script").count() == 0
        assert visited.stayed()
        page.get_by_label("Name, ID, address or tag").fill("nobody")
        expect(page.get_by_text("No member matches.")).to_be_visible()
        page.get_by_label("Name, ID, address or tag").fill("onerror")
        expect(page).to_have_url(re.compile("member=onerror"))
        expect(row).to_be_visible()
        expect(page.locator("#members tr")).to_have_count(1)
    visited.close()


def test_members_can_be_sorted_by_name(cluster: Cluster, visit: Open) -> None:
    page = visit().open("?view=members")
    names, link = (
        page.locator("#members tr .id"),
        page.get_by_role("link", name="Member", exact=True),
    )
    link.click()
    expect(link).to_have_attribute("aria-current", "true")
    assert names.all_inner_texts() == sorted(names.all_inner_texts(), key=str.lower)


@pytest.mark.parametrize("scripted", [True, False])
def test_key_folders_can_be_navigated_with_and_without_javascript(
    cluster: Cluster, visit: Open, scripted: bool
) -> None:
    for key in ("tree/a/1", "tree/a/2", "tree/leaf"):
        cluster.nodes[0].client.set(key, 1)
    page = visit(java_script_enabled=scripted).open("?view=keys&prefix=tr", live=scripted)
    keys = page.locator("#entries .key")
    page.get_by_role("link", name="tree/").click()
    expect(keys).to_have_text(["tree/leaf"])
    page.get_by_role("link", name="tree/a/", exact=True).click()
    expect(keys).to_have_text(["tree/a/1", "tree/a/2"])
    page.go_back()
    expect(keys).to_have_text(["tree/leaf"])
    page.get_by_role("link", name="List").click()
    expect(keys).to_have_text(["tree/a/1", "tree/a/2", "tree/leaf"])


def test_writes_on_other_nodes_appear_without_reload(cluster: Cluster, visit: Open) -> None:
    visited = visit()
    page = visited.open("?view=keys&flat=1&prefix=shown/")
    writer = cluster.nodes[2].client
    expect(page.get_by_text("No key has this prefix.")).to_be_visible()
    writer.set("shown/k", {"n": [1, 2.5, None]})
    row = entry(page, "shown/k")
    expect(row.locator(".preview")).to_have_text('{"n":[1,2.5,null]}')
    row.locator("summary").click()
    expect(row.locator("pre")).to_have_text('{\n  "n": [\n    1,\n    2.5,\n    null\n  ]\n}')
    writer.set("shown/k", "anew")
    writer.set("other/k", "elsewhere")
    # The row stays expanded when its value is updated.
    expect(row.locator("pre")).to_have_text('"anew"')
    expect(page.locator("#entries > li")).to_have_count(1)
    writer.delete("shown/k")
    expect(page.locator("#entries > li")).to_have_count(0)
    assert visited.stayed()


def test_html_in_keys_and_values_is_shown_as_text(cluster: Cluster, visit: Open) -> None:
    key = f"hostile/{HOSTILE}"
    cluster.nodes[1].client.set(key, {HOSTILE: HOSTILE, "__proto__": {"toString": 1}})
    cluster.nodes[1].client.set("hostile/__proto__", "x" * 100_000)
    for scripted in (True, False):
        visited = visit(java_script_enabled=scripted)
        page = visited.open("?view=keys&flat=1&prefix=hostile/", live=scripted)
        row = page.locator("#entries > li").filter(has_text="onerror")
        row.locator("summary").click()
        expect(row.locator(".key")).to_contain_text("<script>alert(2)</script>")
        expect(row.locator("pre")).to_contain_text("<img src=/x onerror=alert(1)>")
        large = entry(page, "hostile/__proto__")
        large.locator("summary").click()
        expect(large.get_by_text("The first 16,384 of 100,002")).to_be_visible()
        assert page.locator("#entries img, #entries script").count() == 0


def test_data_can_be_paged_and_searched_by_prefix(cluster: Cluster, visit: Open) -> None:
    for number in range(60):
        cluster.nodes[1].client.set(f"{number}", number)
    cluster.wait_equal()
    in_order = sorted(str(number) for number in range(60))
    for scripted in (True, False):
        visited = visit(java_script_enabled=scripted)
        page = visited.open("?view=keys&flat=1", live=scripted)
        keys = page.locator("#entries .key")
        expect(keys).to_have_text(in_order[:25])
        page.get_by_label("Pages of keys").get_by_role("link", name="Next").click()
        expect(keys).to_have_text(in_order[25:50])
        page.get_by_role("link", name="First page").click()
        expect(keys).to_have_text(in_order[:25])
        page.get_by_label("Keys that begin with").fill("3")
        page.get_by_label("Keys that begin with").press("Enter")
        expect(keys).to_have_text([key for key in in_order if key.startswith("3")])
        assert "prefix=3" in page.url


# Writing


def test_key_can_be_added_edited_and_deleted(cluster: Cluster, visit: Open) -> None:
    visited = visit()
    page, reader = visited.open("?view=keys&flat=1&prefix=by/hand"), cluster.nodes[1].client
    page.get_by_text("Add a key").click()
    page.get_by_label("Key", exact=True).fill("by/hand")
    page.get_by_label("Value, as JSON", exact=True).fill('{"a": 1}')
    page.get_by_role("button", name="Save").first.click()
    row = entry(page, "by/hand")
    row.locator("summary").click()
    eventually(lambda: reader.data()["by/hand"] == {"a": 1})
    value = row.get_by_label("New value, as JSON")
    value.fill("[2]")
    row.get_by_role("button", name="Save").click()
    expect(row.locator("pre")).to_have_text("[\n  2\n]")
    eventually(lambda: reader.data()["by/hand"] == [2])
    visited.confirms = r"Delete .+ on all nodes\?"
    row.get_by_role("button", name="Delete").click()
    expect(row).to_have_count(0)
    eventually(lambda: "by/hand" not in reader.data())
    assert visited.stayed()


def test_concurrent_change_is_reported_and_typed_input_is_kept(
    cluster: Cluster, visit: Open
) -> None:
    visited = visit()
    visited.silence_expected = True  # The browser logs the rejected write as a console error.
    cluster.nodes[0].client.set("typed/k", "first")
    page = visited.open("?view=keys&flat=1&prefix=typed/")
    row = entry(page, "typed/k")
    row.locator("summary").click()
    row.get_by_label("New value, as JSON").fill('"mine"')
    cluster.nodes[1].client.set("typed/k", "theirs")
    expect(row.locator("pre")).to_have_text('"theirs"')
    row.get_by_role("button", name="Save").click()
    expect(row.get_by_role("status")).to_contain_text("somebody else changed this key")
    expect(row.get_by_label("New value, as JSON")).to_have_value('"mine"')
    row.get_by_role("button", name="Save").click()
    expect(row.locator("pre")).to_have_text('"mine"')


def test_write_token_is_requested_only_once_per_tab(browser: Browser, tmp_path: Path) -> None:
    with NodeProcess(free_port(), tmp_path / "node", settings={"GOSSIP_API_TOKENS": TOKEN}) as node:
        # The browser's login allows only reads, so the page must ask for a token to write.
        login = {"username": "anybody", "password": TOKEN}
        visited = Visit(browser, node.port, http_credentials=login)
        visited.silence_expected = True
        page = visited.open("?view=keys")
        page.get_by_text("Add a key").click()
        for key in ("first", "second"):
            page.get_by_label("Key", exact=True).fill(key)
            page.get_by_label("Value, as JSON", exact=True).fill("1")
            page.get_by_role("button", name="Save").first.click()
            if key == "first":
                page.get_by_label("Type a token").fill(TOKEN)
                page.get_by_label("Type a token").press("Enter")
            expect(entry(page, key)).to_be_visible()
        visited.close()


def test_write_over_quota_shows_error_message(browser: Browser, tmp_path: Path) -> None:
    small = {"GOSSIP_MAX_STATE_BYTES": "10000"}
    with NodeProcess(free_port(), tmp_path / "node", settings=small) as node:
        node.client.set("large", "v" * 8_500)
        visited = Visit(browser, node.port)
        visited.silence_expected = True
        page = visited.open()
        expect(page.get_by_role("heading", level=1)).to_contain_text("full or nearly full")
        expect(page.locator("#size")).to_contain_text("of 9.8 KiB")
        visited.open("?view=keys")
        page.get_by_text("Add a key").click()
        page.get_by_label("Key", exact=True).fill("more")
        page.get_by_label("Value, as JSON", exact=True).fill(f'"{"v" * 2_000}"')
        page.get_by_role("button", name="Save").first.click()
        expect(page.locator(".new .said")).to_contain_text("GOSSIP_MAX_STATE_BYTES")
        expect(page.locator(".new .said")).to_contain_text("refused (quota)")
        visited.close()


def test_frozen_member_is_not_shown_as_in_sync_or_connected(cluster: Cluster, visit: Open) -> None:
    page, overview, other = visit().open("?view=members"), visit().open(), cluster.nodes[1]
    row = member(page, other.client.node_id())
    expect(row).to_contain_text("in sync")
    with other.paused():
        expect(row.locator(".badge")).to_have_text("suspected")
        expect(row).not_to_contain_text("in sync", timeout=1_000)
        expect(overview.locator(".picture [data-status=suspected]")).to_have_count(1)
        assert overview.locator(".picture line").count() <= 1


# When nodes don't respond


def test_page_reports_stopped_node_and_reconnects_after_restart(
    cluster: Cluster, visit: Open
) -> None:
    visited = visit()
    visited.silence_expected = True
    page = visited.open("?view=keys&flat=1&prefix=back/")
    node = cluster.nodes[0]
    node.stop()
    expect(page.get_by_role("alert")).to_contain_text("has not responded since")
    expect(page.locator("#live")).to_have_text("Not reachable")
    node.start()
    expect(page.locator("#live")).to_have_text("Live")
    expect(page.get_by_role("alert")).to_have_count(0)
    cluster.nodes[1].client.set("back/k", 1)
    expect(entry(page, "back/k")).to_be_visible()
    assert visited.stayed()


def test_health_reasons_are_shown_with_explanation(cluster: Cluster, visit: Open) -> None:
    page = visit().open()
    for node in cluster.nodes[1:]:
        node.kill()
    expect(page.get_by_role("heading", level=1)).to_contain_text(
        "are suspected, the first silent since"
    )
    expect(page.get_by_role("heading", name="No bootstrap peer is available")).to_be_visible()
    expect(page.locator("#reasons")).to_contain_text("bootstrap: Can't join")


def test_hidden_tab_does_not_poll_node(cluster: Cluster, visit: Open) -> None:
    visited = visit()
    visited.page.clock.install()
    page = visited.open("?view=keys&flat=1&prefix=tab/")
    asked: list[str] = []
    page.on("request", lambda request: asked.append(request.url))

    def turn(hidden: str) -> None:
        override = f"{{value: {hidden}, configurable: true}}"
        page.evaluate(f"Object.defineProperty(document, 'hidden', {override})")
        page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")

    turn("true")
    # Ignore any request that the page made just before it was hidden.
    asked.clear()
    cluster.nodes[1].client.set("tab/k", 1)
    # Advance the page's fake clock by two minutes, without actually waiting.
    page.clock.run_for(120_000)
    assert asked == []
    turn("false")
    expect(entry(page, "tab/k")).to_be_visible()


def test_error_page_reloads_itself_until_node_is_running(visit: Open) -> None:
    visited = visit()
    visited.silence_expected = True
    nothing = render_to_string("gossip/no_node.html")
    asked = []

    def first_in_vain(route: Route) -> None:
        asked.append(route.request.url)
        if len(asked) > 1:
            route.continue_()
        else:
            route.fulfill(status=503, body=nothing, content_type="text/html")

    visited.page.route(f"http://localhost:{visited.port}/", first_in_vain)
    page = visited.open()
    assert len(asked) >= 2
    expect(page.get_by_role("heading", level=1)).to_have_text("Both other members are active")


@pytest.mark.parametrize(
    "size", [DESKTOP, PHONE, {"width": 320, "height": 600}], ids=["desktop", "phone", "small"]
)
def test_every_view_fits_desktop_and_phone_screens(
    cluster: Cluster, visit: Open, size: dict[str, int]
) -> None:
    cluster.nodes[1].client.set("long/" + "k" * 500, "v" * 5_000)
    page = visit(viewport=size).open("?view=keys&flat=1&prefix=long/")
    page.locator("#entries summary").click()
    for view in VIEWS:
        assert page.evaluate("document.documentElement.scrollWidth") == size["width"], page.url
        page.get_by_role("contentinfo").scroll_into_view_if_needed()
        expect(page.locator("#node-name")).to_be_in_viewport(ratio=1)
        link = page.get_by_label("Views").get_by_role("link", name=VIEWS[view])
        link.click()
        expect(link).to_have_attribute("aria-current", "page")
        page.wait_for_load_state()
    assert page.evaluate("document.documentElement.scrollWidth") == size["width"]


def test_page_has_skip_link_and_aria_landmarks(visit: Open) -> None:
    page = visit().open()
    page.keyboard.press("Tab")
    expect(page.get_by_role("link", name="Skip to the content")).to_be_focused()
    for role in ("banner", "main", "contentinfo"):
        expect(page.get_by_role(role)).to_have_count(1)
    for name in ("Other members", "Entries", "Quota", "Recent events", "This node", "Settings"):
        expect(page.get_by_role("region", name=re.compile(f"^{name}"))).to_have_count(1)
