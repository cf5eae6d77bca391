"""A subclass of `EntryAdmin` that restricts users to some entries with Django's usual methods."""

import pytest
from django.contrib.admin import AdminSite
from django.urls import path

from gossip.admin.changelist import MAX_ROWS
from gossip.admin.entries import EntryAdmin
from gossip.core.replica.entries import Entry
from gossip.models import EntryRow
from gossip.stores.rows import upsert_entries
from tests.support.clients.forms import open_form, read_form

pytestmark = [pytest.mark.django_db, pytest.mark.urls(__name__)]

LIST = "/office/gossip/entryrow/"
ENTRIES = [
    Entry("secret", 1, b"1"),
    Entry("shop/<b>locked", 1, b"1"),
    Entry("shop/open", 1, b"1"),
    Entry("shop/two\nlines", 1, b'"keep"'),
]


class ShopEntries(EntryAdmin):
    def get_queryset(self, request):
        return super().get_queryset(request).filter(key__gte="shop/", key__lt="shop0")

    def has_delete_permission(self, request, obj=None):
        return obj is None or not (obj.key.endswith("locked") or obj.value == '"keep"')


office = AdminSite("office")
office.register(EntryRow, ShopEntries)
urlpatterns = [path("office/", office.urls)]


@pytest.fixture
def client(client, fake):
    upsert_entries("default", ENTRIES)
    fake.hold(*ENTRIES)
    return client


@pytest.fixture
def deleted(fake):
    """A function that returns the keys that the node has deleted."""
    return lambda: [entry.key for entry in ENTRIES if fake._entries[entry.key].raw is None]


def select(client, *keys):
    form = open_form(client, LIST).fill(action="delete_selected")
    return form.check("_selected_action", *keys).submit()


def confirm(client, *keys):
    fields = {"action": "delete_selected", "confirmed": "yes", "_selected_action": keys}
    return client.post(LIST, fields, follow=True)


@pytest.mark.slow
def test_bulk_delete_removes_permitted_entry(client, deleted):
    assert "1 entry was deleted" in read_form(select(client, "shop/open")).submit().text
    assert deleted() == ["shop/open"]


@pytest.mark.parametrize("send", [select, confirm])
@pytest.mark.parametrize(
    ("key", "shown"),
    [("shop/<b>locked", "shop/&lt;b&gt;locked"), ("shop/two\\u000alines", "shop/two\\u000alines")],
)
def test_bulk_delete_removes_nothing_if_one_entry_is_forbidden(client, deleted, send, key, shown):
    page = send(client, "shop/open", key).text
    assert deleted() == []
    assert f"permission to delete “{shown}”." in page


def test_bulk_delete_skips_entry_outside_queryset(client, deleted):
    confirm(client, "secret", "shop/open")
    assert deleted() == ["shop/open"]


def test_list_finds_entries_of_queryset_behind_many_other_keys(client):
    upsert_entries("default", [Entry(f"app/{number}", 1, b"1") for number in range(MAX_ROWS)])
    page = client.get(LIST).text
    assert "shop/open" in page
    assert "secret" not in page
