"""The list of entries in the admin: its queries, its search and its permissions."""

import re
import time
from dataclasses import replace
from datetime import timedelta
from urllib.parse import quote

import pytest
from django.contrib import admin
from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import Permission, User
from django.db import ProgrammingError, connection
from django.test import Client
from django.test.utils import CaptureQueriesContext
from django.utils import timezone
from django.utils.html import strip_tags
from pytest_django import Settings

from gossip import services
from gossip.admin import changelist
from gossip.admin.changelist import MAX_ROWS
from gossip.admin.entry_list import EntryList
from gossip.admin.login_limit import MAX_ATTEMPTS, LoginLimit
from gossip.core.errors import WriteRefused
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import NEW
from gossip.models import EntryRow, NodeRow
from gossip.stores.rows import upsert_entries
from gossip.stores.sync_status import write_sync_status
from gossip.texts.escaping import visible
from tests.support.clients.forms import link, messages, open_form, read_form

pytestmark = pytest.mark.django_db

LIST = "/admin/gossip/entryrow/"
ROWS = 1_300
"""The number of entries to create, which must exceed `MAX_ROWS`."""


@pytest.fixture(autouse=True)
def entries(db: None) -> None:
    rows = [Entry(f"key/{number:05}", 1 + number, b'"v"') for number in range(ROWS)]
    upsert_entries(
        "default", [*rows, Entry("deleted", 1, None), Entry("long", 1, b'"' + b"1" * 900 + b'"')]
    )


def listed(client: Client, query: str = "") -> tuple[str, list[str]]:
    """Request the entry list, and return its HTML and the SQL queries that it ran."""
    with CaptureQueriesContext(
        connection,
    ) as captured:
        answer = client.get(LIST + query)
    assert answer.status_code == 200
    return answer.content.decode(), [query["sql"] for query in captured]


@pytest.mark.slow
@pytest.mark.parametrize(
    "query",
    ["", "?p=9", "?q=key/012", "?key__gt=key/01100", "?o=-1", "?o=3", "?o=-4.1", "?q=nothing"],
)
def test_entry_list_runs_few_queries_and_no_full_table_scan(client: Client, query: str) -> None:
    _, queries = listed(client, query)
    # The queries load the user, look for case variants of the prefix, select and count the keys,
    # and load the current page and its rows.
    assert len(queries) <= 12
    for sql in queries:
        with connection.cursor() as cursor:
            cursor.execute(f"EXPLAIN QUERY PLAN {sql}")
            plan = " ".join(str(row[-1]) for row in cursor.fetchall())
        assert "TEMP B-TREE" not in plan, sql
        assert "LIMIT" in sql or "SEARCH" in plan, sql
        if "key/012" in sql:
            assert "SEARCH" in plan, sql


@pytest.mark.slow
def test_entry_list_is_limited_to_max_rows(client: Client) -> None:
    page, queries = listed(client)
    assert f"More than {MAX_ROWS:,} entries" in page
    assert f"LIMIT {MAX_ROWS + 1}" in " ".join(queries)
    assert client.get(LIST + "?p=11").context["cl"].page_num == 10


@pytest.mark.slow
def test_last_page_of_truncated_entry_list_links_to_remaining_keys(client: Client) -> None:
    page, _ = listed(client, "?q=key/&p=10")
    assert "?key__gt=key%2F00999&amp;q=key%2F" in page
    page, _ = listed(client, "?key__gt=key/00999&q=key/")
    assert "key/01000" in page
    assert "key_2F00999" not in page
    assert "<em>deleted" not in page


@pytest.mark.slow
@pytest.mark.parametrize("query", ["?p=9", "?q=deleted", "?o=-1&p=9"])
def test_link_to_remaining_keys_appears_only_at_end_of_truncated_list(
    client: Client, query: str
) -> None:
    assert "key__" not in listed(client, query)[0]


@pytest.mark.parametrize("position", ["key__gt=key/00999", "key__lt=key/00003&o=-1"])
def test_search_form_drops_position_and_keeps_filters(client: Client, position: str) -> None:
    page, _ = listed(client, f"?{position}&state=live&q=key/01299")
    form = page.partition('id="changelist-search"')[2].partition("</form>")[0]
    assert 'name="state"' in form
    assert "key__" not in form


def test_search_ignores_outer_spaces_unless_key_has_them(client: Client) -> None:
    upsert_entries("default", [Entry(key, 1, b"1") for key in ("a", "a b")])
    assert keys_of(client, "?q=+deleted+") == ["deleted"]
    assert keys_of(client, "?q=a+") == ["a b"]


@pytest.mark.slow
def test_descending_list_links_to_remaining_keys(client: Client) -> None:
    following = link(client.get(f"{LIST}?q=key/&o=-1&p=10"), "Show the next keys")
    query = following[following.index("?") :]
    assert keys_of(client, query)[0] == "key/00299"
    assert "300 entries" in listed(client, query)[0]


@pytest.mark.slow
def test_list_of_exactly_max_rows_has_no_link_to_empty_page(client: Client) -> None:
    page, _ = listed(client, "?q=key/00&p=10")
    assert f"{MAX_ROWS} results" in page
    assert "Show the next keys" not in page


@pytest.mark.slow
def test_truncated_search_claims_no_total_and_offers_no_select_all(client: Client) -> None:
    page, _ = listed(client, "?q=key/")
    assert f"{MAX_ROWS} results" not in page
    assert f"Select all {MAX_ROWS}" not in page


@pytest.mark.parametrize("found", ["key/01234", "deleted"])
def test_search_matches_key_prefix_but_not_substring(client: Client, found: str) -> None:
    page, _ = listed(client, f"?q={found[:-1]}")
    assert found in page
    page, _ = listed(client, f"?q={found[1:]}")
    assert "0 entries" in page


@pytest.mark.parametrize("odd", ["\U0010ffff", "\ud7ff", "\ue000", "z"])
def test_search_matches_prefix_ending_in_character_at_edge_of_unicode_range(
    client: Client, odd: str
) -> None:
    keys = [f"odd{odd}", f"odd{odd}\U0010ffff!", f"odd{odd}a"]
    upsert_entries("default", [Entry(key, 1, b"1") for key in [*keys, "odd ", "pdd"]])
    page, _ = listed(client, f"?q={quote(f'odd{odd}')}")
    assert "3 entries" in page
    assert all(visible(key) in page for key in keys)


def keys_of(client: Client, query: str) -> list[str]:
    return re.findall(r'name="_selected_action" value="([^"]*)"', listed(client, query)[0])


@pytest.mark.slow
def test_search_ignores_case_and_decodes_unicode_escapes(client: Client) -> None:
    keys = ["STRASSE/Ü", "Straße/ü\n", "strasse/u"]
    upsert_entries("default", [Entry(key, 1, b"1") for key in keys])
    assert keys_of(client, "?q=strasse/Ü") == ["STRASSE/Ü", r"Straße/ü\u000a"]
    assert keys_of(client, "?q=strasse/Ü&o=-1") == [r"Straße/ü\u000a", "STRASSE/Ü"]
    assert keys_of(client, r"?q=Straße/ü\u000a") == [r"Straße/ü\u000a"]


def test_search_with_too_many_case_variants_warns_and_is_case_sensitive(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(changelist, "MAX_CASE_QUERIES", 2)
    upsert_entries("default", [Entry(key, 1, b"1") for key in ("AB", "Ab", "aB", "ab")])
    assert "search is case-sensitive" in listed(client, "?q=aB")[0]
    assert keys_of(client, "?q=aB") == ["aB"]


@pytest.mark.slow
def test_filters_select_entries_by_state_age_and_writer(client: Client) -> None:
    now = int(time.time() * 1_000)
    NodeRow.objects.create(node_id="0xme", incarnation=1, clock_floor=1)
    rows = [
        Entry("f/ended", 1, b"1", 1_000, now - 7_200_000, "0xother"),
        Entry("f/ending", 1, b"1", 4_102_444_800_000, now, "0xme"),
        Entry("f/gone", 1, None),
        Entry("f/stays", 1, b"1", None, now, "0xother"),
    ]
    upsert_entries("default", rows)
    for query, wanted in {
        "state=live": "ending stays",
        "state=expiring": "ending",
        "state=deleted": "ended gone",
        "written=hour": "ending stays",
        "written=day": "ended ending stays",
        "written=earlier": "gone",
        "writer=here": "ending",
        "writer=others": "ended gone stays",
        "writer=others&state=live": "stays",
    }.items():
        assert keys_of(client, f"?q=f/&{query}") == [f"f/{name}" for name in wanted.split()], query
    assert client.get(f"{LIST}?state=other").status_code == 302
    assert "?key__gt=key%2F00999&amp;state=live" in listed(client, "?state=live&p=10&key__gt=g")[0]
    page = strip_tags(client.get(f"{LIST}?q=f/").text)
    assert "2100-01-01 00:00:00 UTC" in page
    assert "4102444800000" not in page
    assert open_form(client, f"{LIST}f_2Fending/change/")["expiry"] == "2100-01-01 00:00:00"


def writers(client: Client) -> list[str]:
    origins = "0xme", "0xnamed", "0x" + "f" * 64
    upsert_entries(
        "default", [Entry(f"w/{at}", 1, b"1", origin=it) for at, it in enumerate(origins)]
    )
    return re.findall(r'title="version \d+">by ([^<]*)', listed(client, "?q=w/")[0])


def test_list_shows_escaped_member_names_of_writers(client, fake):
    fake.know("0xnamed", "lost", name="<b>web-2")
    assert writers(client) == ["localhost:3001", "&lt;b&gt;web-2", "0xffffffff…ffffff"]


def test_list_shows_writer_ids_when_no_node_is_running(client):
    assert writers(client) == ["0xme", "0xnamed", "0xffffffff…ffffff"]


def test_list_shows_writer_ids_when_node_does_not_respond(client, fake):
    async def silent():
        raise services.Unavailable("no worker")

    fake.overview = silent
    assert writers(client)[0] == "0xme"


@pytest.mark.slow
@pytest.mark.parametrize(("name", "shown"), [("", "localhost:3001"), ("<b>web", "&lt;b&gt;web")])
def test_header_includes_node_name_only_after_login(client, settings, name, shown):
    settings.GOSSIP = replace(settings.GOSSIP, node_name=name)
    assert f">gossipnode · {shown}</a>" in listed(client)[0]
    client.logout()
    assert shown not in client.get("/admin/login/").content.decode()


def test_list_truncates_long_values(client: Client) -> None:
    page, _ = listed(client, "?q=long")
    assert "1" * 79 + "…" in page


@pytest.mark.parametrize(
    "change", ["value = '\"wrong\"'", "value = CAST(x'ff' AS TEXT)", "timestamp = 'wrong'"]
)
def test_corrupt_entry_is_labelled_as_damaged_and_its_value_is_hidden(
    client: Client, change: str
) -> None:
    with connection.cursor() as cursor:
        cursor.execute(f"UPDATE gossip_entry SET {change} WHERE key = 'long'")
    page, _ = listed(client, "?q=long")
    assert "<em>damaged</em>" in page
    assert "wrong" not in page
    for view in ("change", "delete", "history"):
        page = client.get(f"{LIST}long/{view}/", follow=True).content.decode()
        assert "is damaged" in page
        assert "wrong" not in page


def test_list_escapes_html_in_keys_and_values(client: Client) -> None:
    upsert_entries("default", [Entry("<script>alert(1)</script>", 1, b'"<b>bold</b>"')])
    page, _ = listed(client, "?q=%3Cscript")
    assert "&lt;script&gt;" in page
    assert "<script>alert" not in page
    assert "<b>bold" not in page


@pytest.mark.slow
def test_writes_report_error_when_no_node_is_running(client: Client) -> None:
    answer = open_form(client, LIST + "add/").fill(key="k", value="1").submit()
    assert "Nothing was changed: no node responds" in answer.content.decode()
    row = "/admin/gossip/entryrow/key_2F00001/"
    answer = open_form(client, row + "change/").fill(value="2").submit()
    assert "Nothing was changed" in answer.content.decode()
    answer = open_form(client, row + "delete/").submit()
    assert "Nothing was changed" in answer.content.decode()
    answer = client.get("/admin/gossip/peerrow/", follow=True)
    assert answer.status_code == 503
    assert "no node responds" in answer.content.decode()


def test_list_explains_missing_table(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_: EntryList, __: object) -> None:
        # PostgreSQL raises this for a missing table. SQLite raises `OperationalError` instead.
        raise ProgrammingError('relation "gossip_entry" does not exist')

    monkeypatch.setattr(EntryList, "get_results", fail)
    answer = client.get(LIST)
    assert answer.status_code == 503
    assert "There is nothing to show: relation" in answer.content.decode()


@pytest.mark.parametrize("query", ["?value__regex=(", "?value__icontains=v", "?version__gt=1"])
def test_list_rejects_arbitrary_field_lookups_in_url(client: Client, query: str) -> None:
    assert client.get(LIST + query).status_code == 400


# Deleting entries, and permissions


@pytest.fixture
def deleted(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Replace `services.delete()` with a fake, and return the list of keys passed to it."""
    keys: list[str] = []
    monkeypatch.setattr(services, "delete", lambda key, only_if: keys.append(key))
    return keys


def select(client, *keys, query=""):
    """Return the list's form with these keys and the delete action selected."""
    form = open_form(client, LIST + query).fill(action="delete_selected")
    return form.check("_selected_action", *keys)


@pytest.mark.slow
def test_selected_entries_are_deleted(client: Client, deleted: list[str]) -> None:
    answer = read_form(select(client, "key/00001", "key/00002").submit()).submit()
    assert deleted == ["key/00001", "key/00002"]
    assert "2 entries were deleted" in answer.content.decode()


@pytest.mark.slow
def test_entry_pages_work_before_checksum_column_is_added(client: Client, fake) -> None:
    with connection.cursor() as cursor:
        cursor.execute("ALTER TABLE gossip_entry DROP COLUMN checksum")
    for query in ("", "?q=key/00&state=live"):
        assert "key/00001" in listed(client, query)[0]
    row = LIST + "key_2F00001/"
    assert client.get(row + "history/").status_code == 200
    added = open_form(client, LIST + "add/").fill(key="new", value="1").submit()
    assert "was added" in added.text
    services.set("key/00001", "v")
    form = open_form(client, row + "change/").fill(value="2")
    assert "was changed" in form.tamper(seen=str(services.get("key/00001").version)).submit().text
    assert "was deleted" in open_form(client, row + "delete/").submit().text
    fake.hold(Entry("key/00002", EntryRow.objects.get(key="key/00002").version, b"1"))
    assert "1 entry was deleted" in read_form(select(client, "key/00002").submit()).submit().text


@pytest.mark.slow
def test_bulk_delete_first_shows_confirmation_listing_selected_entries(
    client: Client, deleted: list[str], fake
) -> None:
    answer = select(client, "key/00001", "key/00002", "deleted").submit()
    page = answer.content.decode()
    assert deleted == []
    assert "Delete 2 entries on all nodes?" in page
    assert 'name="_selected_action" value="key/00002"' in page
    again = select(client, "deleted").submit().text
    assert "were already deleted" in again


@pytest.mark.slow
def test_cancelling_deletion_returns_to_same_search_and_page(client):
    query = "?q=key%2F00&state=live&p=2"
    confirmation = select(client, "key/00100", query=query).submit()
    assert link(confirmation, "No, go back") == LIST + query


@pytest.mark.slow
def test_double_click_on_bulk_delete_reports_no_failure(client, fake):
    fake.hold(Entry("long", 1, b"1"))
    form = read_form(select(client, "long", query="?q=long").submit())
    form.submit(follow=False)
    page = form.submit()
    assert messages(page) == ["1 entry was deleted.", "These entries were already deleted: “long”."]
    assert read_form(page, having="q")["q"] == "long"


@pytest.mark.slow
def test_failed_bulk_delete_reports_key_at_which_deletion_stopped(client, fake):
    fake.hold(Entry("key/00001", 1, b"1"))
    fake.refusal = WriteRefused("journal", "the disk is full")
    [error] = messages(read_form(select(client, "key/00001", "key/00002").submit()).submit())
    assert error.startswith("The deletion stopped at “key/00001”, before “key/00002”")
    assert "the disk is full" in error


@pytest.mark.slow
@pytest.mark.parametrize(("query", "shown"), [("", False), ("?q=k", True), ("?state=live", True)])
def test_show_all_link_appears_only_with_search_or_filter(client, query, shown):
    assert (link(client.get(LIST + query), "Show all") is not None) == shown


def test_list_truncates_long_keys(client: Client) -> None:
    upsert_entries("default", [Entry("w" * 512, 1, b"1")])
    page, _ = listed(client, "?q=www")
    assert f'<span title="{"w" * 512}">{"w" * 100}…</span>' in page


@pytest.mark.slow
def test_admin_log_records_only_successful_deletions(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    def delete(key: str, only_if: object) -> None:
        if key == "key/00002":
            raise WriteRefused("journal", "the disk is full")

    monkeypatch.setattr(services, "delete", delete)
    for number in (1, 2):
        open_form(client, f"{LIST}key_2F0000{number}/delete/").submit()
    read_form(select(client, "key/00003").submit()).submit()
    logged = LogEntry.objects.order_by("object_id").values_list("object_id", flat=True)
    assert list(logged) == ["key/00001", "key/00003"]


@pytest.mark.slow
def test_bulk_delete_rejects_select_all_across_pages(client: Client, deleted: list[str]) -> None:
    answer = select(client, "key/00001").tamper(select_across="1").submit()
    assert deleted == []
    assert "one page at a time" in answer.content.decode()


@pytest.fixture
def viewer() -> Client:
    """A user who may log in and view entries, and nothing else."""
    user = User.objects.create_user("viewer", is_staff=True)
    user.user_permissions.add(Permission.objects.get(codename="view_entryrow"))
    client = Client(headers={"host": "localhost"})
    client.force_login(user)
    return client


@pytest.mark.slow
def test_view_only_user_cannot_delete_entries(
    client: Client, viewer: Client, deleted: list[str]
) -> None:
    assert viewer.get(LIST).status_code == 200
    assert "action" not in open_form(viewer, LIST)
    # The viewer's page has no such form, so submit the one that a superuser sees.
    confirmation = read_form(select(client, "key/00001").submit())
    replace(confirmation, client=viewer).submit()
    assert deleted == []


@pytest.mark.slow
def test_members_history_and_node_pages_require_model_permissions(viewer: Client) -> None:
    for path in "peerrow/", "peerrow/0xa/change/":
        assert viewer.get(f"/admin/gossip/{path}").status_code == 403
    permission = Permission.objects.get(codename="view_peerrow")
    User.objects.get(username="viewer").user_permissions.add(permission)
    # No node runs here, so a user who may see the page gets 503.
    assert viewer.get("/admin/gossip/peerrow/").status_code == 503
    for path in ("historyrow/", "peerrow/forget/?node_id=x", "noderow/"):
        assert viewer.get(f"/admin/gossip/{path}", follow=True).status_code == 403
    assert viewer.post("/admin/gossip/peerrow/forget/", {"node_id": "x"}).status_code == 403
    index = viewer.get("/admin/").content.decode()
    assert "/peerrow/" in index
    assert "/noderow/" not in index


@pytest.mark.slow
def test_wrong_password_from_logged_in_user_counts_towards_login_limit(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    # `admin.site` is a lazy proxy. Undoing a patch of the proxy would delete the real attribute.
    monkeypatch.setattr(admin.site.login.__self__, "login_limit", LoginLimit())
    guess = {"username": "root", "password": "wrong"}
    *guesses, refused = (client.post("/admin/login/", guess) for _ in range(MAX_ATTEMPTS + 1))
    assert {answer.status_code for answer in guesses} == {200}
    assert refused.status_code == 429
    assert int(refused.headers["Retry-After"]) > 0


# Logins


def test_anonymous_user_is_redirected_to_login() -> None:
    stranger = Client(headers={"host": "localhost"})
    for path in (LIST, "/admin/gossip/peerrow/"):
        assert stranger.get(path).headers["Location"].startswith("/admin/login/")


def test_form_without_csrf_token_is_rejected(admin_user: User) -> None:
    strict = Client(enforce_csrf_checks=True, headers={"host": "localhost"})
    strict.force_login(admin_user)
    assert strict.post(LIST + "add/", {"key": "k", "value": "1"}).status_code == 403


def test_login_session_expires_after_12_hours(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    began = timezone.now()
    for hours, status in ((11.9, 200), (12.1, 302)):
        monkeypatch.setattr(timezone, "now", lambda hours=hours: began + timedelta(hours=hours))
        assert client.get(LIST).status_code == status


@pytest.mark.slow
def test_changing_secret_key_invalidates_login_sessions(client: Client, settings: Settings) -> None:
    assert client.get(LIST).status_code == 200
    settings.SECRET_KEY = "another" * 10
    assert client.get(LIST).status_code == 302


def test_key_is_not_reported_missing_while_node_is_catching_up(client: Client, fake) -> None:
    def page_of_missing_key() -> str:
        return client.get(f"{LIST}missing/change/", follow=True).content.decode()

    assert "Keys may be missing" not in listed(client)[0]
    assert "Perhaps it was deleted" in page_of_missing_key()
    write_sync_status("default", NEW)
    assert "Keys may be missing" in listed(client)[0]
    assert "Perhaps it was deleted" not in page_of_missing_key()
    assert client.get(f"{LIST}long/change/").status_code == 200
