"""Follows docs/django/client.md against three nodes that have the installer's settings."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.child_process import BackgroundProcess
from tests.support.clients.node_client import Client
from tests.support.docs.manual import Command, code_blocks, commands, named_python_files, text_of
from tests.support.docs.manual_shell import ManualShell
from tests.support.network.ports import free_port
from tests.support.nodes.installed_cluster import InstalledCluster
from tests.support.sites.temporary_projects import append_to_files
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.full

PAGE = "docs/django/client.md"
GRANT, SET_FLAG, RUN_TESTS = commands(PAGE)
[VARIABLES] = code_blocks(text_of(PAGE), "ini")
WARNING = "Can't refresh the flags"


class Site(ManualShell):
    """A shell in a new Django project that has the page's files and variables."""

    def set_up(self, variables: str) -> None:
        # The page's settings would mistake this suite's `PYTEST_VERSION` for a test of the site.
        self.variables = " ".join(["env -u PYTEST_VERSION", *variables.split()])
        self.install("python", [sys.executable])
        self.run(Command("python -m django startproject shop ."))
        for name, code in named_python_files(text_of(PAGE)):
            folder = self.directory if name.startswith("test_") else self.directory / "shop"
            append_to_files(folder, {name: code})

    def serve(self) -> BackgroundProcess:
        self._http = Client(port := free_port())
        gunicorn = f"python -m gunicorn --no-control-socket --preload -b 127.0.0.1:{port} shop.wsgi"
        server = self.start(f"{self.variables} {gunicorn}")
        server.wait_for("Booting worker")
        return server

    def page(self) -> str:
        return self._http.get("/").body.decode()


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[InstalledCluster]:
    with InstalledCluster(tmp_path / "cluster") as cluster:
        yield cluster


@pytest.fixture
def root(tmp_path: Path, cluster: InstalledCluster) -> Iterator[ManualShell]:
    """Root's shell on the cluster's first machine."""
    with ManualShell(tmp_path, **cluster.variables_of_root) as shell:
        shell.install("gossipnode", [sys.executable, "-m", "gossipnode"])
        yield shell


@pytest.fixture
def site(tmp_path: Path, cluster: InstalledCluster, root: ManualShell) -> Iterator[Site]:
    granted = root.execute(GRANT.text)
    assert granted.returncode == 0, granted.stderr
    (tmp_path / "site").mkdir()
    with Site(tmp_path / "site") as site:
        site.set_up(cluster.local(VARIABLES).replace("…", granted.stdout.strip()))
        yield site


def test_view_follows_flag_through_failover_and_keeps_it_while_nodes_are_down(
    cluster: InstalledCluster, root: ManualShell, site: Site
) -> None:
    server = site.serve()
    assert site.page() == "Welcome"
    root.run(SET_FLAG)
    eventually(lambda: site.page() == "Sale!")

    first, _, last = cluster.nodes
    first.kill()
    on_last = f"--url http://127.0.0.1:{last.web[0].port}"
    for value, page in ("false", "Welcome"), ("true", "Sale!"):
        root.run(Command(f"{SET_FLAG.text.replace('true', value)} {on_last}"), within=DEADLINE)
        eventually(lambda page=page: site.page() == page)

    earlier = server.text.count(WARNING)
    cluster.kill()
    eventually(lambda: site.page() and server.text.count(WARNING) > earlier)
    assert site.page() == "Sale!"

    restarted = site.serve()
    assert site.page() == "Welcome"
    restarted.wait_for(WARNING)
    assert not (site.directory / "data").exists()


def test_example_tests_pass_with_production_variables_and_ignore_production_flag(
    root: ManualShell, site: Site
) -> None:
    root.run(SET_FLAG)
    site.serve()
    eventually(lambda: site.page() == "Sale!")

    site.run(Command(f"{site.variables} {RUN_TESTS.text}", "…Ran 3 tests…OK…"), errors=True)
    # Create an empty config, so that pytest doesn't use this project's from a parent directory.
    (site.directory / "pytest.ini").touch()
    plugins = "-p pytest_django.plugin -p gossip.testing_plugin"
    run = f"PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 python -m pytest {plugins} --ds shop.settings"
    site.run(Command(f"{site.variables} {run}", "…3 passed…"))
