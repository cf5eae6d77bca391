"""The Node, Members and History pages of a standalone node's admin."""

import re
from dataclasses import replace
from html import unescape

import msgspec
import pytest
from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import Permission, User
from django.core.exceptions import ImproperlyConfigured
from django.db import connection, transaction
from django.test import Client
from django.urls import reverse
from django.utils.html import strip_tags

from gossip import services
from gossip.conf.loading import load
from gossip.core.errors import Unavailable, WriteRefused, WriteUnconfirmed
from gossip.core.replica.entries import Entry
from gossip.models import EntryRow
from gossip.stores.rows import upsert_entries, upsert_peers
from gossip.testing import memory_node
from gossip.texts.http_errors import REASONS
from tests.support.clients.forms import link, messages, open_form, read_form
from tests.support.fakes.fake_node import ME, NOW, FakeNode

pytestmark = pytest.mark.django_db

ENTRIES, MEMBERS, HISTORY, NODE = (
    f"/admin/gossip/{name}row/" for name in ("entry", "peer", "history", "node")
)
FORGET = f"{MEMBERS}forget/"
PAGES = MEMBERS, HISTORY, NODE


def test_pages_show_members_and_history(client: Client, fake: FakeNode) -> None:
    fake.know("0xa", name="north")
    assert "north" in client.get(MEMBERS).content.decode()
    fake.past.add(1, "peer_removed", "0xa", "node3")
    assert "node3 is lost" in client.get(HISTORY).content.decode()


def test_silent_member_with_open_socket_is_shown_as_not_responding(
    client: Client, fake: FakeNode
) -> None:
    fake.know("0xa", "suspected")
    fake.views = [msgspec.structs.replace(fake.views[0], linked=True, silent_since=1)]
    page = client.get(MEMBERS).content.decode()
    assert ">not responding</td>" in page


def table(page: str) -> list[dict[str, str]]:
    """Return the rows of the list, with the text of each cell under its heading."""
    listed = page.partition('id="result_list"')[2]
    listed = re.sub(r'<div class="quiet">.*?</div>', "", listed)
    headings, *rows = (
        [strip_tags(cell).strip() for cell in re.findall(r"(?s)<t[hd]\b.*?</t[hd]>", row)]
        for row in re.findall(r"<tr>.*?</tr>", listed, re.DOTALL)
    )
    return [dict(zip(headings, row, strict=True)) for row in rows]


def test_member_list_shows_problems_first_and_offers_forget_only_for_disconnected_members(
    client: Client, fake: FakeNode
) -> None:
    fake.set_overview(me=msgspec.structs.replace(ME, name="me", tags={"own": "yes"}))
    fake.know("0xa", name="a", last_seen=NOW - 3_000)
    fake.views = [msgspec.structs.replace(fake.views[0], linked=True, encryption="none")]
    fake.know("0x1", "inactive", name="b", last_seen=NOW - 9_000)
    fake.know("0x2", "lost", name="z", last_seen=NOW - 5_000)
    rows = table(client.get(MEMBERS).text)
    assert [(it["Member"], it["Status"], it["Connection"], it["Last seen"]) for it in rows] == [
        ("z", "lost Forget…", "none", "5 s ago"),
        ("me", "active", "this node", "just now"),
        ("a", "active", "not encrypted", "3 s ago"),
        ("b", "left Forget…", "none", "9 s ago"),
    ]
    for query, found in {
        "q=own=yes": "me",
        "only=left": "b",
        "q=left": "b",
    }.items():
        [row] = table(client.get(f"{MEMBERS}?{query}", follow=True).text)
        assert row["Member"] == found
    by_name = table(client.get(f"{MEMBERS}?o=-0").text)
    assert [it["Member"] for it in by_name] == ["z", "me", "b", "a"]


def test_member_pages_show_no_cached_status_without_worker(client: Client, fake: FakeNode) -> None:
    fake.know("0xa")
    fake.set_overview(reasons=("worker: no answer",))
    for path in MEMBERS, f"{MEMBERS}0xa/change/", FORGET:
        response = client.get(path)
        assert response.status_code == 503
        assert "There is nothing to show: no answer." in response.text


def test_member_list_sorts_versions_by_number(client: Client, fake: FakeNode) -> None:
    for version in "0.10.0", "0.9.0":
        fake.know(f"peer-{version}", "active", software=version)
    column = list(table(client.get(MEMBERS).text)[0]).index("Version")
    found = table(client.get(f"{MEMBERS}?q=peer&o={column}").text)
    assert [row["Version"] for row in found] == ["0.9.0", "0.10.0"]


def test_no_node_message_formats_command_as_code(client: Client) -> None:
    assert "<code>manage.py rungossip</code>" in client.get(MEMBERS).text


def test_old_forget_url_forgets_member(client: Client, fake: FakeNode) -> None:
    fake.know("0xa", "inactive")
    open_form(client, "/admin/gossip/peerrow/forget/?node_id=0xa").submit("Forget")
    assert fake.views == []


@pytest.mark.parametrize("path", [*PAGES, "/admin/", "/admin/gossip/entryrow/"])
def test_pages_open_while_node_catches_up(client: Client, fake: FakeNode, path: str) -> None:
    fake.fall_behind()
    assert client.get(path).status_code == 200


@pytest.mark.parametrize("reason", ["quota", "behind", "damaged"])
def test_entry_form_shows_write_rejection_and_keeps_input(
    client: Client, fake: FakeNode, reason: str
) -> None:
    fake.refusal = WriteRefused(reason, "the words of the node")
    form = {"key": "k", "value": "12345", "seen": "0"}
    page = client.post("/admin/gossip/entryrow/add/", form).content.decode()
    assert "Nothing was changed: the words of the node" in page
    assert "12345</textarea>" in page
    assert REASONS[reason].hint in unescape(page)


def test_rejected_write_shows_message_as_text_with_hint(client: Client, fake: FakeNode) -> None:
    fake.refusal = WriteRefused("journal", "<b>`x`</b>: database or disk is full")
    form = {"key": "k", "value": "1", "seen": "0"}
    page = client.post("/admin/gossip/entryrow/add/", form).content.decode()
    assert "&lt;b&gt;<code>x</code>&lt;/b&gt;: database or disk is full. " in page
    assert REASONS["journal"].hint in unescape(page)


def test_save_inside_transaction_names_transaction_instead_of_disk(client, fake):
    fake.refusal = WriteRefused("journal", "database is locked")
    with transaction.atomic():
        page = client.post("/admin/gossip/entryrow/add/", {"key": "k", "value": "1", "seen": "0"})
    assert "outside of transaction.atomic()" in page.text
    assert REASONS["journal"].hint not in unescape(page.text)


def test_all_dead_members_can_be_removed_with_one_form(client: Client, fake: FakeNode) -> None:
    for node_id, status in {"0xa": "lost", "0xb": "lost", "0xc": "active"}.items():
        fake.know(node_id, status)
    fake.set_overview(lost=2)
    open_form(client, link(client.get(MEMBERS), "Forget 2 lost members…")).submit("Forget")
    assert [view.record.node_id for view in fake.views] == ["0xc"]


def test_form_for_removing_many_members_stays_below_django_field_limit(
    client: Client, fake: FakeNode
) -> None:
    for number in range(1_001):
        fake.know(f"0x{number}", "lost")
    confirmation = client.get(FORGET)
    assert "the other 501 lost members" in confirmation.text
    read_form(confirmation).submit("Forget")
    assert len(fake.views) == 501


@pytest.mark.parametrize("path", PAGES)
def test_pages_return_503_while_node_is_unavailable(
    client: Client, fake: FakeNode, path: str
) -> None:
    fake.unavailable = Unavailable("the <view> does not answer")
    answer = client.get(path)
    assert answer.status_code == 503
    assert "There is nothing to show: the &lt;view&gt; does not answer." in answer.text
    assert REASONS["unavailable"].hint in unescape(answer.text)


def test_forget_reports_unavailable_node_once_and_changes_nothing(
    client: Client, fake: FakeNode
) -> None:
    fake.know("0xa", "inactive")
    fake.unavailable = Unavailable("the view does not answer")
    answer = client.post("/admin/gossip/peerrow/forget/", {"node_id": ["0xa", "0xb"]}, follow=True)
    assert answer.text.count('<li class="error">The view does not answer') == 1
    assert not LogEntry.objects.exists()
    assert [view.record.node_id for view in fake.views] == ["0xa"]


def test_member_search_ignores_case_and_combines_with_status_filter(
    client: Client, fake: FakeNode
) -> None:
    fake.know("0xa", region="Zürich")
    fake.know("0xb", "lost", region="zürich\u202e")
    page = client.get(f"{MEMBERS}?q=ZÜR").content.decode()
    assert "2 members" in page
    assert r"zürich\u202e" in client.get(f"{MEMBERS}0xb/change/").text
    page = client.get(f"{MEMBERS}?q=ZÜR&only=lost").content.decode()
    assert "0xa" not in page
    assert "0xb" in page


@pytest.mark.parametrize("query", ["only=dead", "region=north", "seen=earlier"])
def test_unknown_filter_is_dropped_with_warning(client: Client, fake: FakeNode, query: str) -> None:
    fake.know("0xa", name="north")
    page = client.get(f"{MEMBERS}?q=north&{query}", follow=True).text
    assert "a filter that this page doesn&#x27;t support" in page
    assert [row["Member"] for row in table(page)] == ["north"]


def test_member_list_is_paginated(client: Client, fake: FakeNode) -> None:
    for number in range(150):
        fake.know(f"0x{number}", name=f"n{number:03}")
    assert table(client.get(f"{MEMBERS}?p=2").text)[0]["Member"] == "n099"
    assert link(client.get(MEMBERS), "Show all") is None
    assert link(client.get(f"{MEMBERS}?q=n0"), "Show all") is not None


def test_history_trouble_filter_shows_only_problem_events(client: Client, fake: FakeNode) -> None:
    fake.past.add(1, "peer_removed", "0xa", "node3")
    fake.past.add(2, "peer_joined", "0xa", "node3")
    page = client.get(f"{HISTORY}?q=NODE3&only=trouble").content.decode()
    assert "node3 is lost" in page
    assert "node3 joined" not in page


def test_history_shows_commands_as_code_and_tags_unchanged(client, fake):
    fake.past.add(1, "peer_removed", "0xa", "node3", "it's gone: run `forget`")
    fake.past.add(2, "peer_updated", "0xa", "node3", "job=`date`<b>")
    page = client.get(HISTORY).text
    assert "it&#x27;s gone: run <code>forget</code>" in page
    assert "job=`date`&lt;b&gt;" in page
    found = ["is lost" in client.get(HISTORY, {"q": text}).text for text in ("it's", "code")]
    assert found == [True, False]


def test_node_page_names_lost_member_and_links_to_forget_page(client, fake):
    fake.know("0xa", "lost", name="zulu")
    fake.views = [msgspec.structs.replace(fake.views[0], silent_since=1)]
    fake.set_overview(reasons=("lost: zulu since 06:02",))
    page = client.get(NODE, follow=True).text
    assert page.count("<code>gossipnode forget zulu</code>") == 1
    assert f'<a href="{MEMBERS}forget/">Forget members</a>' in page


def test_node_page_does_not_offer_forget_without_permission(client, fake):
    fake.know("0xa", "lost", name="zulu")
    fake.set_overview(reasons=("lost: zulu since 06:02",))
    user = User.objects.create_user("viewer", is_staff=True)
    user.user_permissions.add(Permission.objects.get(codename="view_noderow"))
    client.force_login(user)
    page = client.get(NODE, follow=True)
    assert "zulu" in page.text
    assert link(page, "Forget members") is None


def test_member_page_shows_history_only_with_permission(client: Client, fake: FakeNode) -> None:
    fake.know("a/..", "lost", name="<b>zulu")
    fake.past.add(1, "peer_removed", "a/..", "zulu")
    fake.past.add(2, "peer_removed", "0xb", "other")
    address = re.findall(r'href="([^"]*/change/)"', client.get(MEMBERS).text)[0]
    page = client.get(address).text
    assert [it in page for it in ("zulu is lost", "Forget…")] == [True, True]
    assert [it in page for it in ("other is lost", "<b>")] == [False, False]
    client.force_login(clerk := User.objects.create_user("clerk", is_staff=True))
    clerk.user_permissions.add(Permission.objects.get(codename="view_peerrow"))
    page = client.get(address).text
    assert [it in page for it in ("zulu", "zulu is lost", "Forget…")] == [True, False, False]


def test_node_page_explains_each_health_reason(client: Client, fake: FakeNode) -> None:
    fake.know("0xa")
    fake.set_overview(reasons=("clock: <far> off", "quota: full"))
    page = client.get(NODE).text
    wanted = ">degraded<", "clock: &lt;far&gt; off", "with NTP", "quota: full", "1 active"
    assert [text for text in wanted if text not in page] == []


@pytest.mark.parametrize(
    "path",
    [
        "/admin/gossip/",
        MEMBERS,
        f"{MEMBERS}0xa/change/",
        FORGET,
        HISTORY,
        ENTRIES,
        f"{ENTRIES}add/",
    ],
)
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
def test_pages_show_one_health_warning_unless_node_is_healthy_or_standalone(
    client, fake, settings, path, active, reasons, peers, warning
):
    settings.GOSSIP = replace(settings.GOSSIP, bootstrap_peers=peers)
    fake.know("0xa", "active" if active else "inactive")
    fake.set_overview(reasons=reasons)
    for _ in range(2):
        shown = re.findall(r'"warning">This node is (.*?)\.', client.get(path).text)
        assert shown == ([warning] if warning else [])


@pytest.mark.parametrize(("embedded", "count"), [(False, 1), (True, 0)])
def test_index_shows_health_warning_on_standalone_node(client, fake, settings, embedded, count):
    client.get(MEMBERS)
    settings.GOSSIP = replace(settings.GOSSIP, embedded=embedded)
    fake.set_overview(reasons=("clock: far off",))
    assert client.get("/admin/").text.count("Clocks differ") == count
    client.force_login(User.objects.create(username="other", is_staff=True))
    assert "Clocks differ" not in client.get("/admin/").text


def test_mistyped_url_shows_html(client):
    response = client.get("/admin/gossip/entries/")
    assert response.status_code == 404
    assert "<h1>Not Found</h1>" in response.text


def test_rejected_admin_request_shows_html(client, settings):
    settings.DATA_UPLOAD_MAX_MEMORY_SIZE = 100
    response = client.post(f"{ENTRIES}add/", {"key": "k", "value": "1" * 200})
    assert response.status_code == 400
    assert response["Content-Type"].startswith("text/html")


def test_login_page_explains_how_to_create_first_user() -> None:
    stranger = Client(headers={"host": "localhost"})
    assert "createsuperuser" in stranger.get("/admin/login/").text
    User.objects.create(username="somebody")
    assert "createsuperuser" not in stranger.get("/admin/login/").text


def test_member_list_shows_tags_and_searches_by_tag(client: Client, fake: FakeNode) -> None:
    fake.know("0xa", tags={"role": "signer", "note": "<b>"})
    fake.know("0xb", tags={"role": "idle"})
    page = client.get(MEMBERS, {"q": "role=signer"}).content.decode()
    assert re.findall(r'class="tag">(.*?)<', page) == ["role=signer", "note=&lt;b&gt;"]


@pytest.mark.parametrize(
    ("value", "error"),
    [("9007199254740993", "would be rounded"), ('{"<b>": 1, "<b>": 2}', "&lt;b&gt;&#x27; twice")],
)
def test_value_that_would_change_is_refused(
    client: Client, fake: FakeNode, value: str, error: str
) -> None:
    form = {"key": "k", "value": value, "seen": "0"}
    page = client.post("/admin/gossip/entryrow/add/", form).content.decode()
    assert error in re.findall(r'class="errorlist".*?<li>(.*?)</li>', page)[0]
    assert "k" not in fake._entries


def test_under_replicated_write_shows_warning_and_is_recorded_in_admin_log(
    client: Client, fake: FakeNode
) -> None:
    fake.refusal = WriteUnconfirmed(1, "the write has too few copies")
    form = {"key": "k", "value": "1", "seen": "0"}
    page = client.post("/admin/gossip/entryrow/add/", form, follow=True).content.decode()
    assert "he write has too few copies" in page
    assert REASONS["unconfirmed"].hint.replace("`", "") in unescape(strip_tags(page))
    assert "Nothing was changed" not in page
    assert LogEntry.objects.get().is_addition()


def sections(page: str) -> list[list[str]]:
    """Return each section of an admin index or sidebar as a list: its title, then its links."""
    return [
        re.findall(r'(?:<caption|<th scope="row")[^>]*>\s*<a [^>]*>(.*?)</a>', section)
        for section in re.findall(r"<caption>.*?</table>", page, re.DOTALL)
    ]


def test_gossip_section_is_listed_before_users(client: Client) -> None:
    ours = ["Gossip", "Entries", "History", "Members", "Node"]
    [users] = sections(client.get("/admin/auth/").text)
    assert sections(client.get("/admin/").text) == [ours, users]
    assert sections(client.get(HISTORY).text) == [ours, users]
    assert sections(client.get("/admin/gossip/").text) == [ours]


def test_index_lists_only_pages_that_user_may_view(client: Client) -> None:
    client.force_login(user := User.objects.create(username="reader", is_staff=True))
    assert sections(client.get("/admin/").text) == []
    user.user_permissions.add(Permission.objects.get(codename="view_historyrow"))
    for path in "/admin/", "/admin/gossip/":
        assert sections(client.get(path).text) == [["Gossip", "History"]]


def fields(page: str) -> dict[str, str]:
    """Return the text of each read-only field of a page, by its label."""
    found = re.findall(r"(?s)<label[^>]*>([^<]*):</label>(.*?)(?=<label|</fieldset>)", page)
    return {label: " ".join(unescape(strip_tags(html)).split()) for label, html in found}


def test_node_page_shows_all_nine_gossip_protocol_settings(client, fake, settings, tmp_path):
    variables = {
        "GOSSIP_BOOTSTRAP_PEERS": "ws://a:1/ws",
        "GOSSIP_INTERVAL": "1234",
        "GOSSIP_FANOUT": "7",
        "GOSSIP_MAX_TTL": "4",
        "GOSSIP_SUSPICION_TIMEOUT": "6000",
        "GOSSIP_CLEANUP_TIMEOUT": "70000",
        "GOSSIP_MAX_MESSAGE_HISTORY": "2000",
    }
    settings.GOSSIP = load(variables, tmp_path)
    assert set(fields(client.get(NODE).text).values()) >= {
        "ws://localhost:3001/ws GOSSIP_PUBLIC_URL",
        "ws://a:1/ws GOSSIP_BOOTSTRAP_PEERS",
        "1,234 ms GOSSIP_INTERVAL",
        "7 per round GOSSIP_FANOUT",
        "4 hops GOSSIP_MAX_TTL",
        # The default of 10,000 ms is shortened to fit into the suspicion timeout.
        "2,000 ms GOSSIP_HEARTBEAT_INTERVAL",
        "6,000 ms GOSSIP_SUSPICION_TIMEOUT",
        "70,000 ms GOSSIP_CLEANUP_TIMEOUT",
        "2,000 IDs GOSSIP_MAX_MESSAGE_HISTORY",
    }


def test_node_page_shows_auto_for_unset_hop_limit_and_suspicion_timeout(
    client, fake, settings, tmp_path
):
    settings.GOSSIP = load({}, tmp_path)
    shown = fields(client.get(NODE).text)
    assert shown["Hop limit"].startswith("auto (at least 5 hops")
    assert shown["Suspicion timeout"].startswith("auto (")


def test_node_page_marks_setting_that_differs_between_processes(client, fake):
    fake.set_overview(reasons=("settings: the processes of this node differ in GOSSIP_FANOUT",))
    shown = fields(client.get(NODE).text)
    assert [label for label, text in shown.items() if "worker may be using" in text] == ["Fanout"]


def test_node_page_marks_settings_that_differ_in_several_processes(client, fake):
    differ = "settings: the processes of this node differ in"
    fake.set_overview(reasons=(f"{differ} GOSSIP_FANOUT", f"{differ} GOSSIP_INTERVAL"))
    marked = [name for name, text in fields(client.get(NODE).text).items() if "worker may" in text]
    assert marked == ["Gossip interval", "Fanout"]


def test_forget_is_offered_for_member_that_left_but_not_for_forgotten_one(client, fake):
    fake.know("0xforgotten", "inactive")
    fake.views = [msgspec.structs.replace(fake.views[0], forgotten=True)]
    fake.know("0xleft", "inactive")
    page = client.get("/admin/gossip/peerrow/").text
    assert re.findall(r"forget/\?node_id=(\w+)", page) == ["0xleft"]


def test_refusal_to_forget_names_member(client, fake):
    fake.know("0xa", name="web1")
    page = client.post("/admin/gossip/peerrow/forget/", {"node_id": "0xa"}, follow=True)
    assert "Member 'web1' is connected" in unescape(page.text)


def test_entry_page_warns_while_worker_does_not_respond(client, fake):
    fake.unavailable = Unavailable("the worker does not respond")
    assert '"warning">The worker does not respond.' in client.get(f"{ENTRIES}add/").text


def test_forget_returns_to_filtered_list_and_appears_in_recent_actions(client, fake):
    fake.know("0xa", "lost", name="zulu")
    confirmation = client.get(link(client.get(f"{MEMBERS}?q=zu&only=lost"), "Forget…"))
    assert link(confirmation, "No, go back") == f"{MEMBERS}?q=zu&only=lost"
    response = read_form(confirmation).submit("Forget")
    assert response.wsgi_request.get_full_path() == f"{MEMBERS}?q=zu&only=lost"
    assert messages(response)[0].startswith("Forgotten: zulu.")
    recent = client.get("/admin/").text.partition("Recent actions")[2]
    assert "zulu Member" in " ".join(strip_tags(recent).split())


def test_member_list_is_read_from_database_while_no_node_runs(client):
    upsert_peers("default", [msgspec.structs.replace(ME, gossip_endpoint="ws://stored:1/ws")])
    assert "ws://stored:1/ws" in client.get(MEMBERS).text
    client.force_login(User.objects.create_user("clerk", is_staff=True))
    assert client.get(MEMBERS).status_code == 403
    assert client.get(f"{MEMBERS}0xme/change/").status_code == 403


@pytest.mark.parametrize(
    ("permission", "allowed"),
    [
        ("view_peerrow", "peerrow_changelist"),
        ("delete_peerrow", "forget"),
        ("view_historyrow", "historyrow_changelist"),
        ("view_noderow", "noderow_changelist"),
        ("view_entryrow", "entryrow_changelist"),
    ],
)
def test_each_permission_opens_only_its_own_page(client, fake, permission, allowed):
    client.force_login(clerk := User.objects.create_user("clerk", is_staff=True))
    clerk.user_permissions.add(Permission.objects.get(codename=permission))
    lists = (f"{model}row_changelist" for model in ("peer", "history", "node", "entry"))
    for name in "forget", *lists:
        response = client.get(reverse(f"admin:gossip_{name}"), follow=True)
        assert response.status_code == (200 if name == allowed else 403), name


def test_createsuperuser_hint_avoids_manage_py_in_wheel_installation(monkeypatch, tmp_path):
    monkeypatch.setattr("gossip.admin.site.MANAGE_PY", tmp_path / "manage.py")
    stranger = Client(headers={"host": "localhost"})
    failed_login = stranger.post("/admin/login/", {"username": "a", "password": "b"})
    for response in stranger.get("/admin/login/"), failed_login:
        assert "python -m django createsuperuser --settings " in response.text
        assert "manage.py" not in response.text


@pytest.mark.parametrize("query", ["", "?only=unknown"])
def test_change_history_of_member_lists_log_entries_instead_of_members(client, fake, query):
    fake.know("0xa")
    page = client.get(f"{MEMBERS}0xa/history/{query}")
    assert list(page.context["action_list"]) == []


def test_change_history_does_not_reveal_members_to_user_without_permission(client, fake):
    fake.know("0xa")
    client.force_login(User.objects.create_user("nobody", is_staff=True))
    for node_id in ("0xa", "0xb"):
        assert client.get(f"{MEMBERS}{node_id}/history/").status_code == 403


def test_forget_member_page_returns_503_to_delete_only_user_if_no_node_is_running(client):
    user = User.objects.create_user("forgetter", is_staff=True)
    user.user_permissions.add(Permission.objects.get(codename="delete_peerrow"))
    client.force_login(user)
    page = client.get(FORGET)
    assert page.status_code == 503
    assert "There is nothing to show" in page.text


@pytest.mark.parametrize("refused", ["0xconnected", "0xunknown"])
def test_forget_reports_refused_member_and_continues_with_next(client, fake, refused):
    fake.know("0xconnected", name="connected")
    fake.know("0xlost", "lost")
    data = {"node_id": [refused, "0xlost"]}
    response = client.post(f"{MEMBERS}forget/", data, follow=True)
    assert refused.removeprefix("0x") in messages(response)[0]
    assert [view.node_id for view in fake.views] == ["0xconnected"]


def test_member_page_opens_while_history_is_unavailable(client, fake, monkeypatch):
    async def history(*_):
        raise Unavailable("there is no worker")

    fake.know("0xa")
    monkeypatch.setattr(fake, "history", history)
    response = client.get(f"{MEMBERS}0xa/change/")
    assert response.status_code == 200
    assert "unknown, because the node" in response.text


LIST = "/admin/gossip/entryrow/"


def test_admin_lists_changes_and_deletes_key_that_test_has_set(client):
    with memory_node():
        services.set("sale", "spring")
        open_form(client, f"{LIST}sale/change/").fill(value='"summer"').submit()
        assert services.get_value("sale") == "summer"
        assert "summer" in client.get(LIST).text
        assert "summer" not in open_form(client, f"{LIST}sale/delete/").submit().text
        assert services.get("sale") is None


def test_in_memory_node_never_replaces_rows_of_real_database(client, monkeypatch):
    upsert_entries("default", [Entry("real", 1, b"1")])
    monkeypatch.setitem(connection.settings_dict, "NAME", "shop")
    with memory_node(), pytest.raises(ImproperlyConfigured, match="shop isn't a test database"):
        client.get(LIST)
    assert EntryRow.objects.get().key == "real"
