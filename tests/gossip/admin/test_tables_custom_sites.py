"""The node's admin pages, registered in a host project's own `AdminSite` instances."""

import re
from html import unescape

import pytest
from django.contrib.admin import AdminSite
from django.contrib.auth.models import Permission, User
from django.db import connection
from django.test import Client
from django.test.utils import CaptureQueriesContext
from django.urls import path

from gossip.admin import tables
from gossip.core.errors import WriteRefused
from gossip.core.replica.entries import Entry
from gossip.stores.rows import upsert_entries
from tests.support.clients.forms import open_form
from tests.support.fakes.fake_node import FakeNode

pytestmark = [pytest.mark.django_db, pytest.mark.urls(__name__)]


def site_called(name: str) -> AdminSite:
    site = AdminSite(name)
    site.site_header = f"The {name} of the shop"
    tables.register(site)
    return site


urlpatterns = [path(f"{name}/", site_called(name).urls) for name in ("admin", "backoffice")]


@pytest.fixture(params=["admin", "backoffice"])
def name(request: pytest.FixtureRequest) -> str:
    """The name of each admin site in turn, which is also its URL prefix."""
    return str(request.param)


def link(page: str, text: str) -> str:
    """Return the address of the first link with this text."""
    return unescape(re.findall(rf'<a href="([^"]*)"[^>]*>{text}</a>', page)[0])


def browse(client: Client, name: str, *texts: str) -> str:
    """Follow the links with these texts from the index of a site, and return the last page."""
    page = client.get(f"/{name}/").text
    for text in texts:
        page = client.get(link(page, text)).text
    assert f"The {name} of the shop" in page
    return page


@pytest.mark.slow
def test_dead_member_can_be_removed_in_custom_admin_site(
    client: Client, fake: FakeNode, name: str
) -> None:
    fake.know("0xa", "lost", name="zulu")
    address = link(browse(client, name, "Members"), "Forget…")
    page = open_form(client, address).submit("Forget").text
    assert "Forgotten: zulu" in page
    assert f"The {name} of the shop" in page
    assert fake.views == []


def test_index_links_to_history_and_node(client: Client, fake: FakeNode, name: str) -> None:
    fake.past.add(1, "peer_removed", "0xa", "node3")
    assert "node3 is lost" in browse(client, name, "History")
    assert "Refused input" in browse(client, name, "Node")


def test_history_footer_counts_events(client: Client, fake: FakeNode) -> None:
    for number, footer in enumerate(("1 event", "2 events"), start=1):
        fake.past.add(number, "peer_removed", "0xa", "node3")
        page = browse(client, "admin", "History")
        assert re.search(rf"\b{footer}\b", page.partition('class="paginator"')[2])
        assert "Events" not in page


@pytest.mark.parametrize("page", ["Members", "History", "Node"])
def test_members_history_and_node_pages_do_not_query_node_database(
    client: Client, fake: FakeNode, page: str
) -> None:
    """These pages must work with Redis, where the node's SQLite file may be on another machine."""
    with CaptureQueriesContext(connection) as queries:
        browse(client, "admin", page)
    assert [query for query in queries if "gossip_" in query["sql"]] == []


def test_view_only_user_cannot_forget_members(client: Client, fake: FakeNode) -> None:
    fake.know("0xa", "lost")
    address = link(browse(client, "admin", "Members"), "Forget…")
    clerk = User.objects.create_user("clerk", is_staff=True)
    clerk.user_permissions.add(Permission.objects.get(codename="view_peerrow"))
    client.force_login(clerk)
    assert "Forget" not in browse(client, "admin", "Members")
    assert client.post(address, {"node_id": "0xa"}).status_code == 403
    client.logout()
    assert "/login/" in client.post(address, {"node_id": "0xa"})["Location"]
    assert len(fake.views) == 1


def test_failed_entry_deletion_redirects_within_custom_admin_site(
    client: Client, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def delete(_key: str, only_if: object) -> None:
        raise WriteRefused("journal", "the disk is full")

    monkeypatch.setattr("gossip.services.delete", delete)
    upsert_entries("default", [Entry("k", 1, b"1")])
    answer = client.post(f"/{name}/gossip/entryrow/k/delete/", {"post": "yes"})
    assert answer["Location"] == f"/{name}/gossip/entryrow/"


def test_app_index_warning_links_to_node_page_of_same_site(client, fake, name):
    fake.know("0xa")
    fake.set_overview(reasons=("clock: far off",))
    assert link(client.get(f"/{name}/gossip/").text, "What to do") == f"/{name}/gossip/noderow/"
