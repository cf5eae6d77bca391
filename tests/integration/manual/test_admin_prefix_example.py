"""The manual's subclass of `EntryAdmin`, which limits staff to the keys in `flags/`."""

import pytest
from django.contrib.admin import AdminSite
from django.contrib.admin.utils import quote
from django.contrib.auth.models import Permission, User
from django.urls import path

from gossip.core.replica.entries import Entry
from gossip.stores.rows import upsert_entries
from tests.support.clients.forms import open_form
from tests.support.docs.manual import python_files
from tests.support.fakes.admin_fixtures import client, fake, quick_passwords
from tests.support.fakes.api_fixtures import long_timeouts

__all__ = ["client", "fake", "long_timeouts", "quick_passwords"]

pytestmark = [
    pytest.mark.quick,
    pytest.mark.slow,
    pytest.mark.django_db,
    pytest.mark.urls(__name__),
]

LIST = "/office/gossip/entryrow/"
OUTSIDE = ["config/limit", "FLAGS/sale", "flags", "flags0"]
ENTRIES = [Entry("flags/sale", 1, b"1"), *(Entry(key, 1, b'"private"') for key in OUTSIDE)]

office = AdminSite("office")
[example] = python_files("docs/operating/admin.md", "admin.py")
[validation] = python_files("docs/operating/admin.md", "forms.py")
names = {"office": office}
exec(example.replace("register(EntryRow)", "register(EntryRow, site=office)") + validation, names)
urlpatterns = [path("office/", office.urls)]


@pytest.fixture
def changed(fake):
    """A function that returns the node's values that differ from those in `ENTRIES`."""
    upsert_entries("default", ENTRIES)
    fake.hold(*ENTRIES)
    return lambda: {key: it.raw for key, it in fake._entries.items() if it not in ENTRIES}


@pytest.fixture
def staff(client, changed):
    user = User.objects.create_user("staff", is_staff=True)
    user.user_permissions.set(Permission.objects.filter(codename__endswith="_entryrow"))
    client.force_login(user)
    return client


def test_staff_list_shows_only_keys_in_prefix(staff):
    page = staff.get(LIST).text
    assert "flags/sale" in page
    assert "private" not in page + staff.get(LIST, {"q": "config"}).text


def test_staff_can_add_and_change_keys_in_prefix(staff, changed):
    open_form(staff, f"{LIST}add/").fill(key="flags/new", value="2").submit()
    open_form(staff, f"{LIST}{quote('flags/sale')}/change/").fill(value="3").submit()
    assert changed() == {"flags/new": b"2", "flags/sale": b"3"}


@pytest.mark.parametrize("key", [*OUTSIDE, "config/new"])
def test_add_form_neither_writes_nor_reveals_key_outside_prefix(staff, changed, key):
    form = open_form(staff, f"{LIST}add/").fill(key=key, value="2")
    for page in (form.submit().text, form.tamper(seen="").submit().text):
        assert "The key must start with flags/." in page
        assert "private" not in page
    assert changed() == {}


@pytest.mark.parametrize("extra", [{}, {"_saveasnew": "1"}])
def test_change_form_cannot_be_redirected_to_key_outside_prefix(staff, changed, extra):
    fields = {"key": "config/limit", "value": "2", **extra}
    staff.post(f"{LIST}{quote('flags/sale')}/change/", fields)
    assert "config/limit" not in changed()


@pytest.mark.parametrize("page", ["change", "delete", "history"])
def test_pages_of_key_outside_prefix_do_not_exist(staff, changed, page):
    url = f"{LIST}{quote('config/limit')}/{page}/"
    assert "Perhaps it was deleted?" in staff.post(url, {"value": "2"}, follow=True).text
    assert changed() == {}


@pytest.mark.parametrize(("across", "expected"), [("0", {"flags/sale": None}), ("1", {})])
def test_bulk_delete_leaves_keys_outside_prefix(staff, changed, across, expected):
    fields = {"action": "delete_selected", "confirmed": "yes", "select_across": across}
    staff.post(LIST, {**fields, "_selected_action": ["flags/sale", *OUTSIDE]})
    assert changed() == expected


def test_superuser_can_add_key_outside_prefix(client, changed):
    open_form(client, f"{LIST}add/").fill(key="config/new", value="2").submit()
    assert changed() == {"config/new": b"2"}


@pytest.mark.parametrize("page", ["add", f"{quote('flags/sale')}/change"])
def test_validation_example_accepts_only_booleans(staff, changed, monkeypatch, page):
    monkeypatch.setattr(names["FlagAdmin"], "form", names["BooleanFlagForm"])
    form = open_form(staff, f"{LIST}{page}/")
    if page == "add":
        form.fill(key="flags/new")
    assert "A flag must be true or false." in form.fill(value="2").submit().text
    assert "valid JSON" in form.fill(value="{").submit().text
    assert changed() == {}
    form.fill(value="true").submit()
    assert list(changed().values()) == [b"true"]
