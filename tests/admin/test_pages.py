"""Admin pages of the node's memory, read from a thread beside its event loop."""

import re

import msgspec
import pytest
from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import Permission, User
from django.test import Client
from django.utils.html import strip_tags

from gossip.core.errors import WriteRefused, WriteUnconfirmed
from gossip.core.members.record import PeerRecord
from gossip.runtime.ports import Unavailable
from gossip.stores.rows import upsert_peers
from tests.support.fake_port import ME, NOW, FakePort

pytestmark = pytest.mark.django_db

PAGES = ("/admin/now/members/", "/admin/now/history/", "/admin/now/refused/")


@pytest.fixture
def client(admin_user: User) -> Client:
    """Logged in."""
    client = Client(headers={"host": "localhost"})
    client.force_login(admin_user)
    return client


def test_the_pages_show_members_and_history(client: Client, port: FakePort) -> None:
    port.know("0xa", region="north")
    assert "north" in client.get("/admin/now/members/").content.decode()
    port.past.add(1, "peer_removed", "0xa", "node3")
    assert "node3 is lost" in client.get("/admin/now/history/").content.decode()


def test_a_silent_member_with_an_open_socket_is_not_called_connected(
    client: Client, port: FakePort
) -> None:
    port.know("0xa", "suspected")
    port.views = [msgspec.structs.replace(port.views[0], linked=True, silent_since=1)]
    page = client.get("/admin/now/members/").content.decode()
    assert "<td>does not answer</td>" in page


def table(page: str) -> list[dict[str, str]]:
    """Return the rows of the list, with the text of each cell under its heading."""
    listed = page.partition('class="plain"')[2]
    listed = re.sub(r'<div class="quiet address">.*?</div>', "", listed)
    headings, *rows = (
        [strip_tags(cell).strip() for cell in re.findall(r"<t[hd]\b.*?</t[hd]>", row)]
        for row in re.findall(r"<tr>.*?</tr>", listed, re.DOTALL)
    )
    return [dict(zip(headings, row, strict=True)) for row in rows]


def test_the_members_begin_with_this_node_which_cannot_be_forgotten(
    client: Client, port: FakePort
) -> None:
    port.set_overview(me=msgspec.structs.replace(ME, name="me", tags={"own": "yes"}))
    port.know("0xa", name="a", last_seen=NOW - 3_000)
    port.views = [msgspec.structs.replace(port.views[0], linked=True, encryption="none")]
    port.know("0x1", "inactive", name="b", last_seen=NOW - 9_000)
    rows = table(client.get("/admin/now/members/").text)
    assert [(it["Member"], it["Status"], it["Link"], it["Last seen"]) for it in rows] == [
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
        [row] = table(client.get(f"/admin/now/members/?{query}").text)
        assert row["Member"] == found


def test_the_message_that_no_node_runs_shows_its_code_as_code(client: Client) -> None:
    assert "<code>manage.py rungossip</code>" in client.get("/admin/now/members/").text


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
    assert "Forget all that are lost" in client.get("/admin/now/members/").content.decode()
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
    page = client.get("/admin/now/members/?q=ZÜR").content.decode()
    assert ("2 members" in page, r"zürich\u202e" in page) == (True, True)
    page = client.get("/admin/now/members/?q=ZÜR&only=lost").content.decode()
    assert ("0xa" in page, "0xb" in page) == (False, True)


def test_a_page_says_that_it_does_not_know_a_filter(client: Client, port: FakePort) -> None:
    port.know("0xa")
    warning = "a filter that this page does not have"
    page = client.get("/admin/now/members/?only=dead").text
    assert ("0xa" in page, warning in page) == (True, True)
    assert warning not in client.get("/admin/now/members/?only=").text


def test_the_history_can_show_only_trouble(client: Client, port: FakePort) -> None:
    port.past.add(1, "peer_removed", "0xa", "node3")
    port.past.add(2, "peer_joined", "0xa", "node3")
    page = client.get("/admin/now/history/?q=NODE3&only=trouble").content.decode()
    assert ("node3 is lost" in page, "node3 joined" in page) == (True, False)


def test_peers_are_found_in_any_case_and_show_their_times(client: Client) -> None:
    peers = [
        PeerRecord(node_id=node_id, region=region, last_seen=946_684_800_000)
        for node_id, region in (("0xa", "Zürich"), ("0xb", "north"))
    ]
    upsert_peers("default", peers)
    for query in ("q=ZÜR", "region=Zürich&seen=earlier"):
        page = client.get(f"/admin/gossip/peerrow/?{query}").content.decode()
        assert ("0xa" in page, "0xb" in page) == (True, False)
    page = client.get("/admin/gossip/peerrow/0xa/change/").content.decode()
    assert "2000-01-01 00:00:00 UTC" in page


def test_members_are_shown_and_found_with_their_tags(client: Client, port: FakePort) -> None:
    port.know("0xa", tags={"role": "signer", "note": "<b>"})
    port.know("0xb", tags={"role": "idle"})
    page = client.get("/admin/now/members/", {"q": "role=signer"}).content.decode()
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


def test_the_index_has_one_entry_for_members_and_none_for_deferred_updates(client: Client) -> None:
    index = client.get("/admin/").text
    assert 'href="/admin/now/members/"' in index
    assert "/peerrow/" not in index
    assert "Deferred" not in index
    assert client.get("/admin/now/aside/").status_code == 200


@pytest.mark.parametrize("node_runs", [True, False])
def test_the_pages_of_members_link_to_each_other(
    client: Client, request: pytest.FixtureRequest, node_runs: bool
) -> None:
    if node_runs:
        request.getfixturevalue("port")
    clerk = User.objects.create_user("clerk", is_staff=True)
    clerk.user_permissions.add(Permission.objects.get(codename="view_peerrow"))
    client.force_login(clerk)
    assert 'href="/admin/gossip/peerrow/">Stored members' in client.get("/admin/now/members/").text
    assert '<li><a href="/admin/now/members/">' in client.get("/admin/gossip/peerrow/").text
    assert client.get("/admin/gossip/").status_code == 200


def sections(page: str) -> list[list[str]]:
    """Return the sections of an index or a sidebar: of each its name, then its lines."""
    return [
        re.findall(r'(?:<caption|<th scope="row")[^>]*>\s*<a [^>]*>(.*?)</a>', section)
        for section in re.findall(r"<caption>.*?</table>", page, re.DOTALL)
    ]


def test_the_node_has_one_section_before_the_users(client: Client) -> None:
    ours = ["Gossip", "Entries", "History", "Members", "Node", "Refused input"]
    [users] = sections(client.get("/admin/auth/").text)
    assert sections(client.get("/admin/").text) == [ours, users]
    assert sections(client.get("/admin/now/history/").text) == [ours, users]
    assert sections(client.get("/admin/gossip/").text) == [ours]


def test_the_section_is_there_for_a_user_who_may_see_a_page_but_no_table(client: Client) -> None:
    client.force_login(user := User.objects.create(username="reader", is_staff=True))
    assert sections(client.get("/admin/").text) == []
    user.user_permissions.add(Permission.objects.get(codename="view_historyrow"))
    for path in "/admin/", "/admin/gossip/":
        assert sections(client.get(path).text) == [["Gossip", "History"]]
