"""Tests upgrades from 0.13.0, which has no table for the admin's sessions."""

from contextlib import closing, suppress

import pytest

from tests.support.child_process import run_command
from tests.support.clients.admin_browser import SUPERUSER, Browser
from tests.support.network.ports import free_port
from tests.support.nodes.earlier_releases import checkout, run_from
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.sites.shop_project import SEPARATE, SETTINGS
from tests.support.sites.temporary_projects import Checkout
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("release") / "old", "0.13.0")


def assert_admin_shows_key(node):
    with closing(Browser(node)) as browser:
        assert "Log out" in browser.log_in().text
        assert "flag" in browser.get("/admin/gossip/entryrow/")


def wait_for_server(node):
    def responds():
        with suppress(ConnectionError):
            return node.client.get("/healthz")

    eventually(responds)


def migrate(node, code):
    run_command([node.python, "manage.py", "migrate"], cwd=code, env=node.environment())


@pytest.mark.parametrize("on_postgres", [False, True])
def test_login_works_after_upgrade(tmp_path, old, request, on_postgres):
    node = NodeProcess(free_port(), tmp_path / "node", settings=SUPERUSER)
    if on_postgres:
        server = request.getfixturevalue("postgres_server")
        node.settings |= {"DATABASE_URL": server.url(server.new_database())}
    for code in (old, None):
        run_from(node, code)
        if on_postgres:
            migrate(node, code or node.cwd)
        with node:
            node.client.set("flag", 1)
            assert_admin_shows_key(node)
            node.stop()


def test_login_is_explained_until_upgraded_worker_has_started(tmp_path, old):
    node = ScaledNode(tmp_path / "n", web=1, workers=1, settings=SUPERUSER)
    [web], [worker] = node.web, node.workers
    try:
        for process in (web, worker):
            run_from(process, old)
        node.bring_up()
        web.client.set("flag", 1)
        with closing(Browser(web)) as returning, closing(Browser(web)) as new:
            returning.log_in()
            for process in (web, worker):
                process.stop()
                run_from(process, None)
            web.start()
            wait_for_server(web)
            assert returning.status("/admin/") == 503
            refused = new.log_in()
            assert refused.status_code == 503
            assert "Start or restart the node's worker" in refused.text
            worker.start()
            node.wait_ready()
            assert "Log out" in returning.log_in().text
    finally:
        node.kill()


def test_login_works_in_offline_copy_of_older_data(tmp_path, old):
    class Offline(NodeProcess):
        def command(self):
            return [*super().command(), "--offline"]

    node = NodeProcess(free_port(), tmp_path / "node", settings=SUPERUSER)
    run_from(node, old)
    with node:
        node.client.set("flag", 1)
        node.stop()
    offline = Offline(free_port(), node.data_dir)
    offline.start()
    try:
        wait_for_server(offline)
        eventually(lambda: offline.client.read("flag").status == 200)
        assert_admin_shows_key(offline)
    finally:
        offline.stop()


def test_login_asks_for_migrate_if_separate_database_has_no_table(tmp_path):
    project = Checkout(tmp_path)
    project.add({SETTINGS: SEPARATE})
    project.settings |= SUPERUSER
    project.manage("migrate")
    project.manage("migrate", "sessions", "zero")
    with project, closing(Browser(project)) as browser:
        eventually(lambda: "administrator_made" in project.tail())
        refused = browser.log_in()
        assert refused.status_code == 503
        assert "Run `python manage.py migrate`" in refused.text
        project.manage("migrate")
        assert "Log out" in browser.log_in().text
