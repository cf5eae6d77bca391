"""Admin pages of the node's memory, read from a thread beside its event loop."""

import re
from dataclasses import replace

import msgspec
import pytest
from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import Permission, User
from django.test import Client
from django.urls import reverse
from django.utils.html import strip_tags

from gossip.core.errors import WriteRefused, WriteUnconfirmed
from gossip.runtime.ports import Unavailable
from tests.support.fake_port import ME, NOW, FakePort

pytestmark = pytest.mark.django_db

ENTRIES, MEMBERS, HISTORY, NODE = (
    f"/admin/gossip/{name}row/" for name in ("entry", "peer", "history", "node")
)
PAGES = MEMBERS, HISTORY, NODE


@pytest.fixture
def client(admin_user: User) -> Client:
    """Logged in."""
    client = Client(headers={"host": "localhost"})
    client.force_login(admin_user)
    return client


def test_the_pages_show_members_and_history(client: Client, port: FakePort) -> None:
    port.know("0xa", name="north")
    assert "north" in client.get(MEMBERS).content.decode()
    port.past.add(1, "peer_removed", "0xa", "node3")
    assert "node3 is lost" in client.get(HISTORY).content.decode()


def test_a_silent_member_with_an_open_socket_is_not_called_connected(
    client: Client, port: FakePort
) -> None:
    port.know("0xa", "suspected")
    port.views = [msgspec.structs.replace(port.views[0], linked=True, silent_since=1)]
    page = client.get(MEMBERS).content.decode()
    assert ">does not answer</td>" in page


def table(page: str) -> list[dict[str, str]]:
    """Return the rows of the list, with the text of each cell under its heading."""
    listed = page.partition('id="result_list"')[2]
    listed = re.sub(r'<div class="quiet">.*?</div>', "", listed)
    headings, *rows = (
        [strip_tags(cell).strip() for cell in re.findall(r"(?s)<t[hd]\b.*?</t[hd]>", row)]
        for row in re.findall(r"<tr>.*?</tr>", listed, re.DOTALL)
    )
    return [dict(zip(headings, row, strict=True)) for row in rows]


def test_the_members_begin_with_trouble_and_this_node_cannot_be_forgotten(
    client: Client, port: FakePort
) -> None:
    port.set_overview(me=msgspec.structs.replace(ME, name="me", tags={"own": "yes"}))
    port.know("0xa", name="a", last_seen=NOW - 3_000)
    port.views = [msgspec.structs.replace(port.views[0], linked=True, encryption="none")]
    port.know("0x1", "inactive", name="b", last_seen=NOW - 9_000)
    port.know("0x2", "lost", name="z", last_seen=NOW - 5_000)
    rows = table(client.get(MEMBERS).text)
    assert [(it["Member"], it["Status"], it["Link"], it["Last seen"]) for it in rows] == [
        ("z", "lost Forget…", "none", "5 s ago"),
        ("me", "active", "this node", "just now"),
        ("a", "active", "not encrypted", "3 s ago"),
        ("b", "left Forget…", "none", "9 s ago"),
    ]
    for query, found in {
        "q=own=yes": "me",
        "only=left": "b",
        "only=inactive": "b",
        "q=left": "b",
    }.items():
        [row] = table(client.get(f"{MEMBERS}?{query}").text)
        assert row["Member"] == found
    by_name = table(client.get(f"{MEMBERS}?o=-0").text)
    assert [it["Member"] for it in by_name] == ["z", "me", "b", "a"]


def test_the_message_that_no_node_runs_shows_its_code_as_code(client: Client) -> None:
    assert "<code>manage.py rungossip</code>" in client.get(MEMBERS).text


def test_the_pages_forget_a_member(client: Client, port: FakePort) -> None:
    port.know("0xa", "inactive")
    client.post("/admin/now/members/forget/", {"node_id": "0xa"})
    assert port.views == []


@pytest.mark.parametrize("path", [*PAGES, "/admin/", "/admin/gossip/entryrow/"])
def test_the_pages_open_while_the_node_catches_up(
    client: Client, port: FakePort, path: str
) -> None:
    port.fall_behind()
    assert client.get(path).status_code == 200


@pytest.mark.parametrize("reason", ["quota", "behind", "damaged"])
def test_the_form_of_an_entry_shows_a_refusal_and_keeps_the_input(
    client: Client, port: FakePort, reason: str
) -> None:
    port.refusal = WriteRefused(reason, "the words of the node")
    form = {"key": "k", "value": "12345", "seen": "0"}
    page = client.post("/admin/gossip/entryrow/add/", form).content.decode()
    assert "Nothing was changed: the words of the node" in page
    assert "12345</textarea>" in page


def test_all_lost_members_can_be_forgotten_together(client: Client, port: FakePort) -> None:
    for node_id, status in {"0xa": "lost", "0xb": "lost", "0xc": "active"}.items():
        port.know(node_id, status)
    port.set_overview(lost=2)
    assert "Forget all that are lost" in client.get(MEMBERS).content.decode()
    page = client.get("/admin/now/members/forget/").content.decode()
    chosen = [node_id for node_id in ("0xa", "0xb", "0xc") if f'value="{node_id}"' in page]
    assert chosen == ["0xa", "0xb"]
    client.post("/admin/now/members/forget/", {"node_id": chosen})
    assert [view.record.node_id for view in port.views] == ["0xc"]


def test_more_lost_members_than_a_form_may_have_fields_are_forgotten_in_turns(
    client: Client, port: FakePort
) -> None:
    for number in range(1_001):
        port.know(f"0x{number}", "lost")
    page = client.get("/admin/now/members/forget/").content.decode()
    chosen = re.findall(r'name="node_id" value="(\w+)"', page)
    assert f"{1_001 - len(chosen)} more are lost" in page
    assert client.post("/admin/now/members/forget/", {"node_id": chosen}).status_code == 302
    assert 0 < len(port.views) == 1_001 - len(chosen)


@pytest.mark.parametrize("path", PAGES)
def test_the_pages_say_that_the_node_is_unavailable(
    client: Client, port: FakePort, path: str
) -> None:
    port.unavailable = Unavailable("the <view> does not answer")
    answer = client.get(path)
    assert answer.status_code == 503
    assert "There is nothing to show: the &lt;view&gt; does not answer." in answer.text


def test_an_action_says_that_the_node_is_unavailable_and_changes_nothing(
    client: Client, port: FakePort
) -> None:
    port.know("0xa", "inactive")
    port.unavailable = Unavailable("the view does not answer")
    answer = client.post("/admin/now/members/forget/", {"node_id": "0xa"}, follow=True)
    assert "the view does not answer" in answer.content.decode()
    assert [view.record.node_id for view in port.views] == ["0xa"]


def test_members_are_found_in_any_case_and_by_status(client: Client, port: FakePort) -> None:
    port.know("0xa", region="Zürich")
    port.know("0xb", "lost", region="zürich\u202e")
    page = client.get(f"{MEMBERS}?q=ZÜR").content.decode()
    assert "2 members" in page
    assert r"zürich\u202e" in client.get(f"{MEMBERS}0xb/change/").text
    page = client.get(f"{MEMBERS}?q=ZÜR&only=lost").content.decode()
    assert ("0xa" in page, "0xb" in page) == (False, True)


@pytest.mark.parametrize("query", ["only=dead", "region=north", "seen=earlier", "page=2"])
def test_an_unknown_filter_leads_to_the_whole_list(
    client: Client, port: FakePort, query: str
) -> None:
    assert client.get(f"{MEMBERS}?{query}")["Location"] == f"{MEMBERS}?e=1"


def test_a_long_list_has_pages(client: Client, port: FakePort) -> None:
    for number in range(150):
        port.know(f"0x{number}", name=f"n{number:03}")
    assert table(client.get(f"{MEMBERS}?p=2").text)[0]["Member"] == "n099"


def test_the_history_can_show_only_trouble(client: Client, port: FakePort) -> None:
    port.past.add(1, "peer_removed", "0xa", "node3")
    port.past.add(2, "peer_joined", "0xa", "node3")
    page = client.get(f"{HISTORY}?q=NODE3&only=trouble").content.decode()
    assert ("node3 is lost" in page, "node3 joined" in page) == (True, False)


def test_a_member_has_a_page_with_its_history(client: Client, port: FakePort) -> None:
    port.know("a/..", "lost", name="<b>zulu")
    port.past.add(1, "peer_removed", "a/..", "zulu")
    port.past.add(2, "peer_removed", "0xb", "other")
    address = re.findall(r'href="([^"]*/change/)"', client.get(MEMBERS).text)[0]
    page = client.get(address).text
    assert [it in page for it in ("zulu is lost", "Forget…")] == [True, True]
    assert [it in page for it in ("other is lost", "<b>")] == [False, False]
    client.force_login(clerk := User.objects.create_user("clerk", is_staff=True))
    clerk.user_permissions.add(Permission.objects.get(codename="view_peerrow"))
    page = client.get(address).text
    assert [it in page for it in ("zulu", "zulu is lost", "Forget…")] == [True, False, False]


def test_the_node_explains_each_reason_of_its_health(client: Client, port: FakePort) -> None:
    port.know("0xa")
    port.set_overview(reasons=("clock: <far> off", "quota: full"))
    page = client.get(NODE).text
    wanted = ">degraded<", "clock: &lt;far&gt; off", "with NTP", "quota: full", "1 active"
    assert [text for text in wanted if text not in page] == []


@pytest.mark.parametrize("path", [MEMBERS, HISTORY, ENTRIES, f"{ENTRIES}add/"])
@pytest.mark.parametrize(
    ("active", "reasons", "peers", "warning"),
    [
        (1, (), (), ""),
        (0, (), (), ""),
        (1, ("clock: far off",), (), "degraded: Clocks differ"),
        (0, ("clock: far off",), (), "isolated: Clocks differ"),
        (0, (), ("ws://other/ws",), "isolated: No other node is connected"),
    ],
)
def test_each_page_warns_once_unless_the_node_is_well_or_meant_to_be_alone(
    client, port, settings, path, active, reasons, peers, warning
):
    settings.GOSSIP = replace(settings.GOSSIP, bootstrap_peers=peers)
    port.know("0xa", "active" if active else "inactive")
    port.set_overview(reasons=reasons)
    for _ in range(2):
        shown = re.findall(r'"warning">This node is (.*?)\.', client.get(path).text)
        assert shown == ([warning] if warning else [])
    assert "This node is" not in client.get("/admin/").text


def test_the_login_says_how_to_make_the_first_user() -> None:
    stranger = Client(headers={"host": "localhost"})
    assert "createsuperuser" in stranger.get("/admin/login/").text
    User.objects.create(username="somebody")
    assert "createsuperuser" not in stranger.get("/admin/login/").text


def test_members_are_shown_and_found_with_their_tags(client: Client, port: FakePort) -> None:
    port.know("0xa", tags={"role": "signer", "note": "<b>"})
    port.know("0xb", tags={"role": "idle"})
    page = client.get(MEMBERS, {"q": "role=signer"}).content.decode()
    assert re.findall(r'class="tag">(.*?)<', page) == ["role=signer", "note=&lt;b&gt;"]


def test_a_value_that_the_node_changes_is_saved_with_warnings(
    client: Client, port: FakePort
) -> None:
    form = {"key": "k", "value": '{"<b>": 1, "<b>": 9007199254740993}', "seen": "0"}
    page = client.post("/admin/gossip/entryrow/add/", form, follow=True).content.decode()
    rounded, repeated = re.findall(r'<li class="warning">(.*?)</li>', page)
    assert "9007199254740993 was rounded to 9007199254740992" in rounded
    assert "&lt;b&gt;&#x27; is repeated" in repeated


def test_an_unconfirmed_write_is_saved_and_logged_with_a_warning(
    client: Client, port: FakePort
) -> None:
    port.refusal = WriteUnconfirmed(1, "the write has too few copies")
    form = {"key": "k", "value": "1", "seen": "0"}
    page = client.post("/admin/gossip/entryrow/add/", form, follow=True).content.decode()
    assert "he write has too few copies" in page
    assert "Nothing was changed" not in page
    assert LogEntry.objects.get().is_addition()


def test_former_addresses_stay(client: Client) -> None:
    now = {"members": MEMBERS, "history": HISTORY, "refused": NODE, "aside": ENTRIES}
    for name, address in now.items():
        assert client.get(f"/admin/now/{name}/?q=a")["Location"] == f"{address}?q=a"
        assert client.get(reverse(f"admin:gossip_{name}"))["Location"] == address


def sections(page: str) -> list[list[str]]:
    """Return the sections of an index or a sidebar: of each its name, then its lines."""
    return [
        re.findall(r'(?:<caption|<th scope="row")[^>]*>\s*<a [^>]*>(.*?)</a>', section)
        for section in re.findall(r"<caption>.*?</table>", page, re.DOTALL)
    ]


def test_the_node_has_one_section_before_the_users(client: Client) -> None:
    ours = ["Gossip", "Entries", "History", "Members", "Node"]
    [users] = sections(client.get("/admin/auth/").text)
    assert sections(client.get("/admin/").text) == [ours, users]
    assert sections(client.get(HISTORY).text) == [ours, users]
    assert sections(client.get("/admin/gossip/").text) == [ours]


def test_the_section_is_there_for_a_user_who_may_see_a_page_but_no_table(client: Client) -> None:
    client.force_login(user := User.objects.create(username="reader", is_staff=True))
    assert sections(client.get("/admin/").text) == []
    user.user_permissions.add(Permission.objects.get(codename="view_historyrow"))
    for path in "/admin/", "/admin/gossip/":
        assert sections(client.get(path).text) == [["Gossip", "History"]]
