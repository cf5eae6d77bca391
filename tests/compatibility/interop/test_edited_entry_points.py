"""Tests that the files which owners edit, and keep when they upgrade, run the current code."""

import shutil

import pytest

from tests.support.child_process import ROOT
from tests.support.clients.node_client import dialed
from tests.support.network.ports import free_port
from tests.support.nodes.earlier_releases import NEWEST_RELEASE, checkout
from tests.support.nodes.node_process import SERVERS, NodeProcess, started
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

KEPT_FILES = (
    "manage.py",
    *(f"gossipnode/{name}.py" for name in ("__init__", "settings", "asgi", "urls", "routing")),
)
OWN_VIEW = """
from django.http import JsonResponse
urlpatterns.insert(0, path("own/", lambda request: JsonResponse({"own": True})))
"""


def test_node_runs_with_project_files_of_last_release(tmp_path):
    old = checkout(tmp_path / "old", NEWEST_RELEASE)
    project = tmp_path / "project"
    shutil.copytree(
        ROOT / "gossipnode", project / "gossipnode", ignore=shutil.ignore_patterns("__pycache__")
    )
    (project / "gossip").symlink_to(ROOT / "gossip")
    for name in KEPT_FILES:
        shutil.copy(old / name, project / name)
    with (project / "gossipnode/urls.py").open("a") as urls:
        urls.write(OWN_VIEW)

    nodes = [NodeProcess(free_port(), tmp_path / each.value, launch=each) for each in SERVERS]
    for node in nodes:
        node.cwd = project
        # A forked process would use the modules that were preloaded from this repository.
        node.warm = False
    with started(*nodes):
        for node in nodes:
            node.wait_ready()
            check_serves_clients_and_peers(node)
            assert node.stop() == 0
            assert "Traceback" not in node.output.read_text()


def check_serves_clients_and_peers(node):
    assert node.client.get("/own/").json == {"own": True}
    assert node.client.get("/admin/login/").status == 200
    node.client.set("colour", "blue")
    assert node.client.data() == {"colour": "blue"}
    with dialed(node.port, "visitor") as peer:
        peer.join()
        eventually(lambda: "visitor" in node.client.statuses())
