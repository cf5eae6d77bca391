"""What the admin reports for a write that may have been stored although it raised an error."""

import pytest
from django.contrib.admin.models import DELETION, LogEntry

from gossip.core.errors import WriteUnanswered, WriteUnconfirmed
from gossip.core.replica.entries import Entry
from gossip.stores.rows import upsert_entries
from tests.support.clients.forms import messages, open_form

pytestmark = pytest.mark.django_db

ENTRIES = "/admin/gossip/entryrow/"


def test_unanswered_save_does_not_claim_that_nothing_changed(client, fake):
    fake.refusal = WriteUnanswered("the node did not answer")
    response = open_form(client, f"{ENTRIES}add/").fill(key="k", value="1").submit()
    [message] = messages(response)
    assert "the write may still happen" in message
    assert "Nothing was changed" not in message


def test_unconfirmed_delete_is_reported_and_logged(client, fake):
    entry = Entry("k", 1, b"1")
    upsert_entries("default", [entry])
    fake.hold(entry)
    fake.refusal = WriteUnconfirmed(1, "the write has too few copies")
    response = open_form(client, f"{ENTRIES}k/delete/").submit()
    [message] = messages(response)
    assert "Nothing was changed" not in message
    assert LogEntry.objects.get().action_flag == DELETION


def test_bulk_delete_continues_after_unconfirmed_delete(client, fake):
    entries = [Entry(key, 1, b"1") for key in "abc"]
    upsert_entries("default", entries)
    for entry in entries:
        fake.hold(entry)
    fake.refusal = WriteUnconfirmed(1, "the write has too few copies")
    form = {"action": "delete_selected", "_selected_action": list("abc"), "confirmed": "yes"}
    warning, success = messages(client.post(ENTRIES, form, follow=True))
    assert "too few copies" in warning
    assert "3 entries were deleted" in success
    assert LogEntry.objects.count() == 3
