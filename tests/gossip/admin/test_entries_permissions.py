"""What a staff user who may not view entries can find out about them."""

import pytest
from django.contrib.auth.models import Permission, User
from django.test import Client

from gossip.core.replica.entries import Entry
from gossip.stores.rows import upsert_entries
from tests.support.clients.forms import open_form

pytestmark = pytest.mark.django_db

ENTRIES = "/admin/gossip/entryrow/"


@pytest.fixture
def adder(db):
    """A client that is logged in as a user who may only add entries."""
    user = User.objects.create(username="adder", is_staff=True)
    user.user_permissions.add(Permission.objects.get(codename="add_entryrow"))
    client = Client(headers={"host": "localhost"})
    client.force_login(user)
    return client


@pytest.mark.parametrize("view", ["change", "delete", "history"])
def test_pages_of_existing_and_missing_keys_are_both_forbidden(adder, fake, view):
    upsert_entries("default", [Entry("existing", 1, b"1")])
    assert adder.get(f"{ENTRIES}existing/{view}/").status_code == 403
    assert adder.get(f"{ENTRIES}missing/{view}/").status_code == 403


def test_repeated_save_and_continue_does_not_redirect_to_forbidden_page(adder, fake, monkeypatch):
    # The clock of the fake node is fixed, so its entries never count as recently written.
    monkeypatch.setattr("gossip.admin.entry_form.REPEAT_SECONDS", float("inf"))
    form = open_form(adder, f"{ENTRIES}add/").fill(key="k", value="1")
    form.submit()
    data = f"{form.encode()}&_continue=1"
    response = adder.post(form.action, data, content_type="application/x-www-form-urlencoded")
    assert response.url == "/admin/"
