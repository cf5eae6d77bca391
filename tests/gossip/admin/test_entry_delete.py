"""The admin deletes only the versions of entries that its confirmation page showed."""

import pytest
from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import Permission, User

from gossip import services
from gossip.core.errors import WriteRefused
from gossip.core.replica.entries import Entry
from gossip.stores.rows import upsert_entries
from tests.support.clients.forms import messages, open_form, read_form

pytestmark = pytest.mark.django_db

LIST = "/admin/gossip/entryrow/"
DELETE = f"{LIST}a/delete/"


@pytest.fixture(autouse=True)
def store(fake, settings):
    settings.USE_THOUSAND_SEPARATOR = True

    def store(*entries):
        fake.hold(*entries)
        upsert_entries("default", entries)

    store(*(Entry(key, 5_000, b'"<b>old"') for key in "abc"))
    return store


def ask(client, *keys):
    form = open_form(client, LIST).fill(action="delete_selected")
    return form.check("_selected_action", *keys).submit()


def remaining():
    return [entry.key for entry in services.entries()]


def test_delete_keeps_newer_value_until_confirmed_again(client, store):
    form = open_form(client, DELETE)
    store(Entry("a", 7_000, b'"theirs"'))
    page = form.submit()
    assert (remaining(), LogEntry.objects.count()) == (list("abc"), 0)
    assert "somebody changed" in messages(page)[0]
    assert "theirs" in page.text
    read_form(page).submit()
    assert remaining() == list("bc")


def test_bulk_delete_reports_outcome_for_each_key(client, store):
    form = read_form(ask(client, *"abc"))
    store(Entry("a", 7_000, b'"theirs"'), Entry("b", 7_000, None))
    changed, gone, deleted = messages(form.submit())
    assert remaining() == ["a"]
    assert changed.startswith("Not deleted, because somebody changed them: “a”.")
    assert (gone, deleted) == ("These entries were already deleted: “b”.", "1 entry was deleted.")
    assert [line.object_id for line in LogEntry.objects.all()] == ["c"]


def test_confirmation_shows_values_as_text(client):
    for page in client.get(DELETE), ask(client, "a"):
        assert "&lt;b&gt;old" in page.text


def test_confirmation_hides_value_from_user_without_view_permission(client):
    user = User.objects.create_user("staff", is_staff=True)
    user.user_permissions.add(Permission.objects.get(codename="delete_entryrow"))
    client.force_login(user)
    page = client.get(DELETE)
    assert "b&gt;old" not in page.text
    read_form(page).submit()
    assert remaining() == list("bc")


def test_post_without_version_deletes(client):
    client.post(DELETE, {"post": "yes"})
    assert remaining() == list("bc")


def test_malformed_version_deletes_nothing(client):
    assert open_form(client, DELETE).tamper(versions="x").submit().status_code == 400
    assert remaining() == list("abc")


def test_missing_key_is_already_deleted_when_tombstone_does_not_fit(client, store, fake):
    store(Entry("a", 7_000, None))
    fake.refusal = WriteRefused("quota", "the quota is used up")
    page = client.post(DELETE, {"post": "yes"}, follow=True)
    assert messages(page) == ["The entry “a” is already deleted."]


def test_deleting_last_page_keeps_search(client, store):
    store(*(Entry(f"k/{number:03}", 1, b"1") for number in range(201)))
    form = open_form(client, f"{LIST}?q=k/&state=live&p=3").fill(action="delete_selected")
    confirmation = read_form(form.check("_selected_action", "k/200").submit())
    confirmation.submit(follow=False)
    store(Entry("k/200", 2, None))
    page = client.get(confirmation.action, follow=True)
    assert read_form(page, having="q")["q"] == "k/"
    assert "k/199" in page.text
