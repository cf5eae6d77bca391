"""Tests a site's reads: in templates, synchronously in async views, and from the database."""

import shutil
import sqlite3
import sys
import time
from contextlib import closing

import pytest

from tests.support.child_process import BackgroundProcess
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import with_key
from tests.support.nodes.node_process import NodeProcess
from tests.support.sites.temporary_projects import SITE, Project
from tests.support.waiting import eventually

RENDER = """
from django.template import Context, Template
Template("{{% load gossip %}}" + {!r}).render(Context()).strip()
"""


def test_get_value_and_template_filter_use_default_only_for_missing_key(tmp_path):
    flag = '{% if "flags/sale"|gossip_value %}Sale!{% endif %}'
    project = Project(tmp_path)
    with project.shell() as shell:
        both = (
            "import asyncio\nservices.get_value('k', 7), asyncio.run(services.aget_value('k', 7))"
        )
        assert shell(both).startswith("NoEngine")
        assert shell(RENDER.format(flag)).startswith("NoEngine")
        assert "template_read_failed" in shell("logged")[0]
        with project:
            assert shell(both) == [7, 7]
            assert shell(RENDER.format('{{ "k"|gossip_value:"none" }}')) == "none"
            for value in False, None, "<b>":
                project.client.set("k", value)
                project.client.set("flags/sale", value)
                assert shell(both) == [value, value]
                assert shell(RENDER.format(flag)) == ("Sale!" if value else "")
            assert shell(RENDER.format('{{ "k"|gossip_value:"none" }}')) == "&lt;b&gt;"


PLAIN = """
from django.http import JsonResponse
from gossip import services

async def plain(request, keys):
    return JsonResponse([(it := services.get(key)) and it.data for key in keys], safe=False)

urlpatterns = [path("<keys>", plain)]
"""


def test_synchronous_reads_in_async_view_use_node_and_fall_back_to_database_if_it_hangs(tmp_path):
    project, web = Project(tmp_path, SITE), NodeProcess(free_port(), tmp_path / "unused")
    project.add({"urls.py": PLAIN})
    command = [sys.executable, "-m", "uvicorn", "--port", str(web.port), "shop.asgi:application"]
    project.settings |= (key := with_key(tmp_path))
    joins = key | {"GOSSIP_BOOTSTRAP_PEERS": project.url}
    peer = NodeProcess(free_port(), tmp_path / "p", settings=joins)
    with project, peer, BackgroundProcess(command, env=project.environment()) as server:
        server.wait_for("Uvicorn running")
        project.client.set("a", "stored")
        with closing(sqlite3.connect(project.data_dir / "gossip.sqlite3")) as database:
            # Lock the database, so that the node has the peer's write only in memory. The view can
            # then see the write only by asking the node.
            database.execute("BEGIN IMMEDIATE")
            peer.client.set("k", "new")
            eventually(lambda: project.client.read("k").status == 200)
            assert web.client.get("/k").json == ["new"]
        project.client.set("b", "stored")
        project.pause()
        began = time.monotonic()
        assert web.client.get("/" + "ab" * 10).json == ["stored"] * 20
        assert time.monotonic() - began < 10, "each read has waited"


COUNT_CONNECTIONS = """
from django.db.backends.signals import connection_created
from gossip.stores import database_reads
database_reads.KEEP_OPEN, opened = 600, []
connection_created.connect(lambda **_: opened.append(1), weak=False)
"""


@pytest.mark.parametrize("debug", [False, True])
def test_database_reads_reuse_connection_and_see_commits_and_restored_backup(tmp_path, debug):
    project = Project(tmp_path, {"settings.py": f"DEBUG = {debug}"})
    for value in "backup", "first":
        with project:
            project.client.set("k", value)
            assert project.stop() == 0
        shutil.copytree(project.data_dir, tmp_path / value)
    with project.shell() as shell:
        shell(COUNT_CONNECTIONS)
        assert shell("[value(key) for key in 'kx' * 25]") == ["first", None] * 25
        assert shell("len(opened)") == 1
        with closing(sqlite3.connect(project.data_dir / "gossip.sqlite3")) as database, database:
            database.execute("DELETE FROM gossip_entry")
        assert shell("value('k')") is None
        shutil.rmtree(project.data_dir)
        (tmp_path / "backup").rename(project.data_dir)
        assert shell("value('k')") == "backup"


def test_site_management_command_imports_no_server_or_logging_library(tmp_path):
    with Project(tmp_path).shell() as shell:
        shell("from django.core.checks import run_checks\nlen(run_checks())")
        loaded = set(shell("list(sys.modules)"))
    assert loaded & {"structlog", "twisted", "rich", "websockets"} == set()
    assert "cryptography.x509" not in loaded
