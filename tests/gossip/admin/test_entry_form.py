"""Adding, changing and deleting one entry in the admin, through the forms that it renders."""

import time
from datetime import UTC, datetime
from io import BytesIO
from unittest.mock import Mock
from urllib.parse import unquote

import pytest
from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import Permission, User
from django.test import Client

from gossip import services
from gossip.core.replica.entries import Entry
from gossip.stores.rows import upsert_entries
from tests.support.clients.forms import link, messages, open_form, read_form

pytestmark = pytest.mark.django_db

LIST = "/admin/gossip/entryrow/"
ADD, CHANGE, DELETE = f"{LIST}add/", f"{LIST}k/change/", f"{LIST}k/delete/"
ORIGINAL = Entry("k", 5, b'"old"')
THEIRS = Entry("k", 7, b'"theirs"', origin="0xother")
DELETED = Entry("k", 7, None)
EXPIRED = Entry("k", 7, b'"old"', expires_at=1_000)
FAR_FUTURE = 4_102_444_800_000


def logged_in(*permissions):
    """Return a client for a staff user who has only these permissions for entries."""
    user = User.objects.create_user("-".join(permissions), is_staff=True)
    codenames = [f"{permission}_entryrow" for permission in permissions]
    user.user_permissions.set(Permission.objects.filter(codename__in=codenames))
    client = Client(enforce_csrf_checks=True, headers={"host": "localhost"})
    client.force_login(user)
    return client


@pytest.fixture
def client():
    return logged_in("view", "add", "change", "delete")


@pytest.fixture
def store(fake):
    """Return a function that puts an entry in both the node's memory and its database."""

    def store(entry):
        fake.hold(entry)
        upsert_entries("default", [entry])

    return store


def stored(key="k"):
    entry = services.get(key)
    return entry and entry.raw


def history():
    return [entry.get_change_message() for entry in LogEntry.objects.order_by("pk")]


@pytest.mark.slow
def test_added_entry_is_written_and_logged(client, fake):
    page = open_form(client, ADD).fill(key="k", value='"mine"').submit("Save")
    assert messages(page) == ["The entry “k” was added successfully."]
    assert (stored(), history()) == (b'"mine"', ["Added."])


@pytest.mark.parametrize(
    ("field", "value", "expected"),
    [
        ("value", "{", "isn't valid JSON"),
        ("value", "[NaN]", "can't be stored"),
        ("value", "", "required"),
        ("key", "k" * 513, "bytes"),
    ],
)
def test_invalid_input_shows_error_and_stays_in_form(client, fake, field, value, expected):
    page = open_form(client, ADD).fill(**{"key": "k", "value": "1", field: value}).submit()
    [error] = messages(page)
    assert expected in error
    assert read_form(page)[field] == value


def test_spaces_around_key_are_preserved(client, fake):
    open_form(client, ADD).fill(key=" k ", value="1").submit()
    assert stored(" k ") == b"1"


def test_input_is_kept_when_no_node_is_running(client):
    page = open_form(client, ADD).fill(key="k", value='"mine"').submit()
    assert any("Nothing was changed: no node responds" in text for text in messages(page))
    assert read_form(page)["value"] == '"mine"'


@pytest.mark.parametrize("url", [ADD, CHANGE])
def test_conflict_keeps_input_and_second_save_overwrites(client, store, url):
    store(ORIGINAL)
    form = open_form(client, url).fill(value='"mine"', **({"key": "k"} if url == ADD else {}))
    store(THEIRS)
    page = form.submit()
    [error] = messages(page)
    assert '"theirs"' in error
    assert "0xother" in error
    assert (stored(), read_form(page)["value"]) == (b'"theirs"', '"mine"')
    read_form(page).submit()
    assert stored() == b'"mine"'


def test_concurrent_delete_is_reported_and_second_save_restores_entry(client, store):
    store(ORIGINAL)
    form = open_form(client, CHANGE).fill(value='"mine"')
    store(DELETED)
    page = form.submit()
    assert "was deleted" in messages(page)[0]
    assert stored() is None
    read_form(page).submit()
    assert stored() == b'"mine"'


def test_form_submitted_without_version_overwrites_existing_value(client, store):
    store(THEIRS)
    open_form(client, ADD).fill(key="k", value="1").tamper(seen="").submit()
    assert stored() == b"1"


@pytest.mark.slow
def test_add_only_user_cannot_overwrite_existing_key_by_resubmitting_add_form(store):
    store(THEIRS)
    page = open_form(logged_in("add"), ADD).fill(key="k", value="1").submit()
    page = read_form(page).fill(key="k", value="1").submit()
    assert stored() == b'"theirs"'
    assert "theirs" not in page.text
    read_form(page).fill(key="new").submit()
    assert stored("new") == b"1"


@pytest.mark.parametrize("seen", ["7", ""])
def test_add_only_user_cannot_overwrite_by_editing_hidden_version(store, seen):
    store(THEIRS)
    open_form(logged_in("add"), ADD).fill(key="k", value="1").tamper(seen=seen).submit()
    assert stored() == b'"theirs"'


def test_changing_value_keeps_expiry(client, store):
    store(Entry("k", 5, b"1", expires_at=FAR_FUTURE + 999))
    open_form(client, CHANGE).fill(value="2").submit()
    [written] = services.entries()
    assert (written.raw, written.expires_at) == (b"2", FAR_FUTURE + 999)


def test_expired_entry_is_restored_only_after_expiry_is_cleared(client, fake):
    upsert_entries("default", [EXPIRED])
    page = open_form(client, CHANGE).submit()
    assert "This time has passed" in messages(page)[0]
    assert stored() is None
    read_form(page).fill(expiry="").submit()
    [written] = services.entries()
    assert (written.raw, written.expires_at) == (b'"old"', None)


def test_entry_that_expired_during_edit_does_not_become_permanent(client, store):
    store(EXPIRED)
    form = open_form(client, CHANGE).tamper(seen="7")
    store(Entry("k", 8, None))
    assert "This time has passed" in messages(form.submit())[0]
    assert stored() is None


@pytest.mark.parametrize("typed", ["2100-01-01 09:00", " 2100-01-01T00:00:00Z "])
def test_expiry_is_entered_in_time_zone_of_site(client, store, settings, monkeypatch, typed):
    settings.TIME_ZONE = "Asia/Tokyo"
    store(ORIGINAL)
    form = open_form(client, CHANGE).fill(expiry=typed)
    now = time.time()
    monkeypatch.setattr(time, "time", lambda: now)
    form.submit()
    written = services.get("k")
    assert written.expires_at - written.timestamp == pytest.approx(FAR_FUTURE - now * 1000, abs=2)
    assert history() == ["Changed Expires."]


@pytest.mark.parametrize("typed", ["2100-03-14 02:30", "2100-11-07 01:30"])
def test_expiry_during_clock_change_needs_offset(client, fake, settings, typed):
    settings.TIME_ZONE = "America/New_York"
    page = open_form(client, ADD).fill(key="k", value="1", expiry=typed).submit()
    assert stored() is None
    assert "The clocks change" in messages(page)[0]
    read_form(page).fill(expiry=f"{typed}-05:00").submit()
    assert stored() == b"1"


def test_conflict_says_that_saving_again_restores_removed_expiry(client, store):
    store(Entry("k", 5, b"1", expires_at=FAR_FUTURE))
    form = open_form(client, CHANGE)
    store(Entry("k", 7, b"1"))
    page = form.fill(value="2").submit()
    assert "also makes it expire, although it has no expiry now" in messages(page)[0]
    read_form(page).fill(expiry="").submit()
    written = services.get("k")
    assert (written.raw, written.expires_at) == (b"2", None)


def test_clearing_expiry_makes_entry_permanent(client, store):
    store(Entry("k", 5, b"1", expires_at=FAR_FUTURE + 999))
    form = open_form(client, CHANGE)
    assert form["expiry"] == "2100-01-01 00:00:00"
    assert "already saved" in messages(form.submit())[0]
    form.fill(expiry="").submit()
    assert services.get("k").expires_at is None


@pytest.mark.parametrize("typed", ["tomorrow", "3600", "0001-01-01", "9999-12-31 23:59"])
def test_unusable_expiry_writes_nothing(client, fake, typed):
    page = open_form(client, ADD).fill(key="k", value="1", expiry=typed).submit()
    assert (len(messages(page)), read_form(page)["expiry"], stored()) == (1, typed, None)


def test_conflict_shows_end_of_long_value_as_text(client, store):
    store(ORIGINAL)
    form = open_form(client, CHANGE).fill(value="1")
    store(Entry("k", 7, b'"%s<b>end"' % (b"x" * 5_000)))
    assert messages(form.submit())[0].endswith('<b>end"')


@pytest.mark.parametrize("text", ['a "b"\nc\n', "\nstarts with a line break", " 42 "])
def test_plain_text_is_stored_exactly_as_typed(client, fake, text):
    open_form(client, ADD).fill(key="k", value=text).check("as_text").submit()
    assert services.get_value("k") == text


def test_editing_multiline_string_preserves_other_lines(client, store):
    store(Entry("k", 5, rb'"\n\tfirst <b>\nsecond\n"'))
    form = open_form(client, CHANGE)
    assert (form["value"], form.is_checked("as_text")) == ("\n\tfirst <b>\nsecond\n", True)
    form.fill(value=form["value"].replace("second", "last")).submit()
    assert services.get_value("k") == "\n\tfirst <b>\nlast\n"


@pytest.mark.parametrize("value", ['"on"', r'"a\r\nb"'])
def test_form_shows_string_as_json_if_it_is_one_line_or_has_carriage_returns(client, store, value):
    store(Entry("k", 5, value.encode()))
    form = open_form(client, CHANGE)
    assert (form["value"], form.is_checked("as_text")) == (value, False)


@pytest.mark.slow
def test_json_is_indented_unless_result_is_too_long(client, store):
    store(Entry("k", 5, b"[1]"))
    assert open_form(client, CHANGE)["value"] == "[\n  1\n]"
    deep = "[" * 30 + ",".join("1" * 30_000) + "]" * 30
    store(Entry("k", 6, deep.encode()))
    assert open_form(client, CHANGE)["value"] == deep


@pytest.mark.slow
@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("True", True),
        ("False\n", False),
        ("None", None),
        ("'on'", "on"),
        ('10 % off "Größe"', '10 % off "Größe"'),
        ("#!/bin/sh\nset -e", "#!/bin/sh\nset -e"),
        ("  indented\nlines\n", "  indented\nlines\n"),
        pytest.param("\n".join(["A" * 64] * 30), "\n".join(["A" * 64] * 30), id="certificate"),
    ],
)
def test_json_suggested_by_error_stores_intended_value(client, fake, typed, meant):
    page = open_form(client, ADD).fill(key="k", value=typed).submit()
    [error] = messages(page)
    read_form(page).fill(value=error.partition("so type ")[2]).submit()
    assert stored() is not None
    assert services.get_value("k") == meant


@pytest.mark.parametrize("typed", ["{'a': 1}", "1e999"])
def test_error_for_malformed_json_does_not_suggest_quotes(client, fake, typed):
    [error] = messages(open_form(client, ADD).fill(key="k", value=typed).submit())
    assert "double quotes" not in error


def test_deletion_is_described_in_history(client, store):
    store(ORIGINAL)
    open_form(client, link(client.get(CHANGE), "Delete")).submit()
    assert (stored(), history()) == (None, ["Deleted."])


@pytest.mark.slow
@pytest.mark.parametrize("value", [b'{"a":[1,2]}', rb'"two\nlines"'])
@pytest.mark.parametrize(
    ("button", "destination"),
    [("Save", LIST), ("Save and continue editing", CHANGE), ("Save and add another", ADD)],
)
def test_saving_without_changes_writes_and_logs_nothing(client, store, value, button, destination):
    store(Entry("k", 5, value))
    page = open_form(client, link(client.get(f"{LIST}?q=k"), "k")).submit(button)
    assert (services.get("k").version, history()) == (5, [])
    assert messages(page) == ["The entry “k” is already saved with this value."]
    assert page.wsgi_request.path == destination
    assert "q=k" in unquote(page.wsgi_request.get_full_path())


def test_toggling_plain_text_checkbox_is_logged_only_as_value_change(client, store):
    store(Entry("k", 5, b"1"))
    open_form(client, CHANGE).check("as_text").submit()
    assert (stored(), history()) == (b'"1"', ["Changed value."])


@pytest.mark.parametrize(("permission", "url"), [("add", ADD), ("change", CHANGE)])
def test_double_click_on_save_writes_once_without_error(store, monkeypatch, permission, url):
    monkeypatch.setattr("tests.support.fakes.fake_node.NOW", int(time.time() * 1_000))
    if url == CHANGE:
        store(ORIGINAL)
    form = open_form(logged_in(permission), url)
    form.fill(value="1", **({"key": "k"} if url == ADD else {})).submit(follow=False)
    first, second = messages(form.submit())
    assert "successfully" in first
    assert second == "The entry “k” is already saved with this value."
    assert (stored(), len(history())) == (b"1", 1)


def test_double_click_on_delete_reports_no_error(client, store):
    store(ORIGINAL)
    form = open_form(client, DELETE)
    form.submit(follow=False)
    assert messages(form.submit())[1:] == ["The entry “k” is already deleted."]
    assert history() == ["Deleted."]


def test_adding_existing_key_with_same_value_removes_expiry_after_confirmation(client, store):
    store(Entry("k", 5, b"1", expires_at=FAR_FUTURE))
    page = open_form(client, ADD).fill(key="k", value="1").submit()
    assert "but it expires at 2100-01-01 00:00:00 UTC" in messages(page)[0]
    read_form(page).submit()
    assert services.get("k").expires_at is None


def test_choosing_unused_key_after_conflict_adds_entry(client, store):
    store(THEIRS)
    page = open_form(client, ADD).fill(key="k", value="1").submit()
    read_form(page).fill(key="unused", value="1").submit()
    assert (stored(), stored("unused")) == (b'"theirs"', b"1")


def test_add_form_does_not_reveal_whether_add_only_user_guessed_existing_value(store):
    store(THEIRS)
    form = open_form(logged_in("add"), ADD).fill(key="k")
    right, wrong = (messages(form.fill(value=guess).submit()) for guess in ('"theirs"', "1"))
    assert right == wrong
    assert "don't have permission" in right[0]


@pytest.mark.parametrize("view", ["change", "delete", "history"])
def test_add_only_user_gets_403_for_admin_pages_of_missing_key(fake, view):
    assert logged_in("add").get(f"{LIST}missing/{view}/").status_code == 403


def test_empty_plain_text_is_stored_as_empty_string(client, fake):
    open_form(client, ADD).fill(key="k").check("as_text").submit()
    assert stored() == b'""'


@pytest.mark.parametrize("typed", ["[section]\nname = 1", '"two\nlines"', "two\nlines"])
def test_error_for_multiline_invalid_json_suggests_plain_text_option(client, fake, typed):
    [error] = messages(open_form(client, ADD).fill(key="k", value=typed).submit())
    assert "“Plain text”" in error


@pytest.mark.parametrize(
    ("entry", "notice"), [(DELETED, "This entry is deleted."), (EXPIRED, "This entry has expired.")]
)
def test_change_page_reports_deleted_or_expired_entry(client, store, entry, notice):
    store(entry)
    page = client.get(CHANGE)
    assert messages(page) == [f"{notice} Save a value to create it again."]
    assert link(page, "Delete") is None
    assert messages(logged_in("view").get(CHANGE)) == [notice]


def test_view_only_user_sees_formatted_value_and_no_buttons(store):
    store(Entry("k", 5, rb'"<b>\n  second"'))
    page = logged_in("view").get(CHANGE)
    assert "&lt;b&gt;<br>  second" in page.text.replace("\n", "<br>")
    assert (read_form(page).buttons, link(page, "Delete")) == ([], None)


def test_choosing_other_existing_key_after_conflict_does_not_overwrite_value(client, store):
    # Keys that are written in the same millisecond can have the same version.
    store(THEIRS)
    store(Entry("other", THEIRS.version, b'"kept"'))
    page = open_form(client, ADD).fill(key="k", value="1").submit()
    page = read_form(page).fill(key="other").submit()
    assert stored("other") == b'"kept"'
    assert 'Its current value is "kept"' in messages(page)[0]
    read_form(page).submit()
    assert (stored(), stored("other")) == (b'"theirs"', b"1")


def test_form_that_was_cut_off_stores_nothing(client: Client, fake) -> None:
    token = open_form(client, ADD)["csrfmiddlewaretoken"]
    sent = f"csrfmiddlewaretoken={token}&key=limit&value=25000&seen=0".encode()
    response = client.post(
        ADD,
        sent,
        content_type="application/x-www-form-urlencoded",
        **{"wsgi.input": BytesIO(sent.removesuffix(b"000&seen=0"))},
    )
    assert response.status_code == 400
    assert "limit" not in fake._entries


def test_repeated_save_shows_delayed_expiry_and_blames_nobody(client, store):
    store(ORIGINAL)
    form = open_form(client, CHANGE).fill(value="1", expiry="2100-01-01 00:00")
    store(Entry("k", 7, b"1", expires_at=FAR_FUTURE + 7_600))
    [message] = messages(form.submit())
    assert "already has this value, but it expires at 2100-01-01 00:00:07 UTC" in message


@pytest.mark.parametrize("error", [None, services.NoEngine])
def test_missing_entry_is_not_called_deleted_without_worker(client, monkeypatch, error):
    monkeypatch.setattr(services, "stale_for", Mock(return_value=3.0, side_effect=error))
    page = client.get(CHANGE, follow=True)
    assert "can't tell whether “k” exists" in messages(page)[0]


@pytest.mark.parametrize(
    ("typed", "hours"), [("07:30:00 UTC", 7.5), ("01:30:00 EDT", 5.5), ("01:30:00 EST", 6.5)]
)
def test_expiry_may_end_with_name_of_time_zone(client, fake, settings, typed, hours):
    settings.TIME_ZONE = "America/New_York"
    # The clocks go back on this day, so 01:30 occurs twice.
    open_form(client, ADD).fill(key="k", value="1", expiry=f"2100-11-07 {typed}").submit()
    midnight = datetime(2100, 11, 7, tzinfo=UTC).timestamp()
    written = services.get("k")
    expiry = time.time() + (written.expires_at - written.timestamp) / 1000
    assert round((expiry - midnight) / 3600, 1) == hours


def test_cancel_link_leads_to_page_that_user_may_open(client, store):
    store(ORIGINAL)
    assert link(client.get(DELETE), "No, go back").startswith(CHANGE)
    assert link(logged_in("delete").get(DELETE), "No, go back") == "/admin/"
