"""A subclass of `EntryAdmin` that validates values or overrides `save_model()`."""

import pytest
from django.contrib.admin import AdminSite
from django.contrib.admin.models import LogEntry
from django.core.exceptions import ImproperlyConfigured, ValidationError
from django.urls import path

from gossip import services
from gossip.admin.entries import EntryAdmin
from gossip.admin.entry_form import EntryForm
from gossip.core.replica.entries import Entry
from gossip.models import EntryRow
from gossip.stores.rows import upsert_entries
from tests.support.clients.forms import messages, open_form, read_form

pytestmark = [pytest.mark.django_db, pytest.mark.urls(__name__)]

ADD, CHANGE = "/office/gossip/entryrow/add/", "/office/gossip/entryrow/k/change/"
ENTRY = Entry("k", 5, b"1", expires_at=4_102_444_800_000)


class CheckedForm(EntryForm):
    def clean(self):
        cleaned = super().clean()
        if cleaned.get("value") == "13":
            raise ValidationError("Not this value.")
        return cleaned


class CheckedEntries(EntryAdmin):
    form = CheckedForm

    def get_fields(self, request, obj=None):
        return [name for name in super().get_fields(request, obj) if name != "expiry"]

    def save_model(self, request, obj, form, change):
        if obj.value != '"skipped"':
            obj.value = obj.value.lower()
            super().save_model(request, obj, form, change)


office = AdminSite("office")
office.register(EntryRow, CheckedEntries)
urlpatterns = [path("office/", office.urls)]


@pytest.fixture(autouse=True)
def _entry(fake):
    upsert_entries("default", [ENTRY])
    fake.hold(ENTRY)


@pytest.mark.parametrize(("url", "fields"), [(ADD, {"key": "new"}), (CHANGE, {})])
def test_rejected_form_writes_nothing(client, url, fields):
    page = open_form(client, url).fill(value="13", **fields).submit()
    assert (messages(page), read_form(page)["value"]) == (["Not this value."], "13")
    assert list(services.entries()) == [ENTRY]


def test_save_model_without_super_call_raises(client):
    with pytest.raises(ImproperlyConfigured, match=r"CheckedEntries.save_model\(\) must call"):
        open_form(client, CHANGE).fill(value='"skipped"').submit()
    assert (services.get("k"), LogEntry.objects.count()) == (ENTRY, 0)


def test_save_model_can_change_value(client):
    open_form(client, CHANGE).fill(value='"ON"').submit()
    assert services.get_value("k") == "on"


def test_form_without_expiry_field_keeps_expiry(client):
    open_form(client, CHANGE).fill(value="2").submit()
    assert services.get_value("k") == 2
    assert services.get("k").expires_at is not None
