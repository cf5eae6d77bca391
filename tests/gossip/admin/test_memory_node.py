"""The admin's entry pages in a site's test, which uses the in-memory node."""

import pytest
from django.core.exceptions import ImproperlyConfigured
from django.db import connection

from gossip import services
from gossip.core.replica.entries import Entry
from gossip.models import EntryRow
from gossip.stores.rows import upsert_entries
from gossip.testing import memory_node
from tests.support.clients.forms import open_form

pytestmark = pytest.mark.django_db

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
