"""The admin doesn't show data from a database that the node refuses to use."""

import pytest

from gossip.core.replica.entries import Entry
from gossip.runtime import registry
from gossip.stores.rows import upsert_entries, upsert_peers
from tests.support.clients.forms import messages
from tests.support.fakes.fake_node import ME

pytestmark = pytest.mark.django_db

ENTRIES = "/admin/gossip/entryrow/"
REASON = "this database was created in development"


@pytest.fixture(autouse=True)
def _refused_database(db, monkeypatch):
    upsert_entries("default", [Entry("stored-key", 1, b'"stored-value"')])
    upsert_peers("default", [ME])
    monkeypatch.setattr(registry.fallback(), "why_refused", lambda: REASON)


def test_entry_list_shows_reason_instead_of_entries(client):
    response = client.get(ENTRIES)
    assert response.status_code == 503
    assert REASON in response.text
    assert "stored-key" not in response.text


def test_entry_page_redirects_with_reason_instead_of_showing_value(client):
    response = client.get(f"{ENTRIES}stored-key/change/", follow=True)
    assert response.redirect_chain == [(ENTRIES, 302)]
    assert REASON in messages(response)[0].lower()
    assert "stored-value" not in response.text


def test_member_list_omits_stored_members(client):
    response = client.get("/admin/gossip/peerrow/")
    assert response.status_code == 503
    assert ME.node_id not in response.text
