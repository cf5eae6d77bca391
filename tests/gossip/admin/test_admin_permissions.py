"""What staff users with few permissions can see and do on the node's admin pages."""

import pytest
from django.contrib.admin import AdminSite
from django.contrib.auth.models import Permission, User
from django.test import Client

from gossip.admin.members import MemberAdmin
from gossip.core.errors import Unavailable
from gossip.core.replica.entries import Entry
from gossip.models import PeerRow
from gossip.stores.rows import upsert_entries, upsert_peers
from tests.support.clients.forms import open_form
from tests.support.fakes.fake_node import ME

pytestmark = pytest.mark.django_db

MEMBERS = "/admin/gossip/peerrow/"
FORGET = f"{MEMBERS}forget/"


def staff(*permissions):
    """Return a client that is logged in as a staff user with only these permissions."""
    user = User.objects.create(username="staff", is_staff=True)
    user.user_permissions.set(Permission.objects.filter(codename__in=permissions))
    client = Client(headers={"host": "localhost"})
    client.force_login(user)
    return client


@pytest.mark.parametrize("view", ["add", "0xa/change", "0xa/delete"])
def test_superuser_cannot_add_change_or_delete_member(client, fake, view):
    fake.know("0xa")
    assert client.post(f"{MEMBERS}{view}/", {"post": "yes"}).status_code == 403


@pytest.mark.parametrize("model", ["peerrow", "historyrow"])
def test_list_checks_permission_before_redirecting_outdated_url(fake, model):
    assert staff().get(f"/admin/gossip/{model}/?page=2").status_code == 403


@pytest.mark.parametrize("page", ["noderow/", "peerrow/0xa/change/"])
def test_error_page_requires_view_permission(fake, page):
    fake.unavailable = Unavailable("the worker doesn't respond")
    assert staff().get(f"/admin/gossip/{page}").status_code == 403


def test_stored_members_are_hidden_from_user_who_may_only_forget_members():
    upsert_peers("default", [ME])
    response = staff("delete_peerrow").get(MEMBERS)
    assert response.status_code == 403
    assert ME.node_id not in response.text


def test_view_only_user_cannot_forget_member(fake):
    fake.know("0xa", "lost")
    assert staff("view_peerrow").post(FORGET, {"node_id": "0xa"}).status_code == 403
    assert [view.node_id for view in fake.views] == ["0xa"]


def test_view_only_user_sees_no_link_to_forget_members(fake):
    fake.know("0xa", "lost")
    page = staff("view_peerrow").get(MEMBERS).text
    assert "0xa" in page
    assert FORGET not in page


def test_app_index_is_hidden_from_user_without_permissions(fake):
    assert staff().get("/admin/gossip/").status_code == 404


@pytest.mark.parametrize("may_view_node", [True, False])
def test_health_warning_links_to_node_page_only_with_permission(fake, may_view_node):
    fake.know("0xa", "lost")
    fake.know("0xb")
    fake.fall_behind()
    client = staff("view_peerrow", *["view_noderow"] * may_view_node)
    page = client.get(MEMBERS).text
    assert "This node is " in page
    assert ("What to do" in page) is may_view_node


def test_module_permission_requires_permission_of_gossip_app(rf):
    request = rf.get("/admin/")
    request.user = User.objects.create(username="staff", is_staff=True)
    assert not MemberAdmin(PeerRow, AdminSite()).has_module_permission(request)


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
