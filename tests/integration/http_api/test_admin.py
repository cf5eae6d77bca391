"""Tests the Django admin of a real node, by requesting pages and submitting forms."""

import re
from collections.abc import Iterator

import pytest

from tests.support.clients.admin_browser import NAME, PASSWORD, Browser, make_user
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.quick


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Give the `cluster` fixture long timeouts, so that only a killed member is suspected."""
    settings = LONG_TIMEOUTS | {"GOSSIP_INTERVAL": "500"}
    cluster = Cluster(tmp_path_factory.mktemp("shared"), 3, settings=settings)
    cluster.nodes[-1].launch = Launch.DAPHNE
    with cluster:
        yield cluster


@pytest.fixture(scope="module")
def browser(shared: Cluster) -> Iterator[Browser]:
    """A browser that is logged in at the first node of the cluster."""
    node = shared.nodes[0]
    assert make_user(node) == ""
    browser = Browser(node)
    assert "Log out" in browser.log_in().text
    yield browser
    browser.close()


def test_admin_add_change_and_delete_replicate_to_other_nodes(
    cluster: Cluster, browser: Browser
) -> None:
    other = cluster.clients[1]
    key = "admin/a b%2Fü"
    added = browser.post("/admin/gossip/entryrow/add/", key=key, value='{"a": 1.0}')
    assert "was added" in added.text
    eventually(lambda: other.data().get(key) == {"a": 1})
    listed = browser.get("/admin/gossip/entryrow/?q=admin/a")
    assert "admin/a b%2Fü" in listed
    link = re.search(r'href="(/admin/gossip/entryrow/[^"?]+/change/)', listed)
    assert link is not None
    assert "&quot;a&quot;: 1" in browser.get(link[1])
    assert "was changed" in browser.post(link[1], value="[2]").text
    eventually(lambda: other.data().get(key) == [2])
    deleted = browser.post(link[1].replace("/change/", "/delete/"), post="yes")
    assert "was deleted" in deleted.text
    eventually(lambda: key not in other.data())
    assert "<em>deleted</em>" in browser.get("/admin/gossip/entryrow/?q=admin/a")


def test_admin_lists_members_and_forgets_dead_member(cluster: Cluster, browser: Browser) -> None:
    victim = cluster.nodes[-1]
    node_id = victim.client.node_id()
    page = browser.get(f"/admin/gossip/peerrow/?q={node_id}")
    assert "1 result" in page
    assert "Forget…" not in page
    assert "is connected" in browser.post(f"/admin/gossip/peerrow/forget/?node_id={node_id}").text
    victim.kill()
    first = cluster.clients[0]
    eventually(lambda: first.statuses()[node_id] == "suspected")
    assert "Forget…" in browser.get(f"/admin/gossip/peerrow/?q={node_id}")
    answer = browser.post(f"/admin/gossip/peerrow/forget/?node_id={node_id}")
    assert "Forgotten: " in answer.text
    eventually(lambda: first.statuses()[node_id] == "inactive")
    cluster.revive()
    assert first.statuses()[node_id] == "active"


def test_admin_pages_load(browser: Browser) -> None:
    for path in (
        "/admin/",
        "/admin/gossip/historyrow/",
        "/admin/gossip/entryrow/",
        "/admin/gossip/peerrow/",
        "/admin/gossip/noderow/",
        "/admin/gossip/noderow/1/change/",
        "/admin/auth/user/",
    ):
        assert "gossipnode" in browser.get(path)


@pytest.mark.full
def test_node_creates_superuser_from_environment_variables(node: NodeProcess) -> None:
    node.settings |= {"DJANGO_SUPERUSER_USERNAME": NAME, "DJANGO_SUPERUSER_PASSWORD": PASSWORD}
    node.bring_up()
    browser = Browser(node)
    assert "Log out" in browser.log_in().text
    # Changing the variable must not change the password of an existing user.
    assert node.stop() == 0
    node.settings["DJANGO_SUPERUSER_PASSWORD"] = "something else"
    node.bring_up()
    assert "Log out" in browser.log_in().text
    browser.close()
