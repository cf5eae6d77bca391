"""A site's default data directory: which process has which, and what a deployment does with it."""

import re
import shutil
import socket
import subprocess
import sys

import pytest

from tests.integration.test_copied_nodes import SITE
from tests.support.marks import mostly_full
from tests.support.nowhere import CLOSED
from tests.support.ports import free_port
from tests.support.process import NodeProcess
from tests.support.project import Project
from tests.support.serving import listens, running
from tests.support.system import program
from tests.support.waiting import eventually
from tests.test_lookup import ADMIN

WRITE = "services.set('k', 'laptop').data"
DAPHNE = "INSTALLED_APPS.insert(0, 'daphne')\nASGI_APPLICATION = 'shop.asgi.application'"


class Site(Project):
    """A project that names no data directory."""

    def __init__(self, directory):
        super().__init__(directory, SITE | {"settings.py": "DEBUG = True"})
        self.settings["GOSSIP_DATA_DIR"] = ""
        self.store = directory / "data" / str(self.port)

    def evaluate(self, code):
        with self.shell() as shell:
            return shell(code)

    def try_a_value(self):
        assert self.evaluate(WRITE) == "laptop"
        # The reader's server has port 8000.
        self.store.with_name("8000").rename(self.store)

    def deploy(self, **variables):
        self.add({"settings.py": "DEBUG = False"})
        self.settings |= variables

    def serve(self, line):
        command = [sys.executable, "-m", *line.format(port=self.port).split()]
        return running(command, self.environment(), self.directory)


@pytest.fixture
def site(tmp_path):
    yield (made := Site(tmp_path))
    made.kill()


@pytest.mark.parametrize(
    "variable",
    mostly_full(
        [
            "GOSSIP_BOOTSTRAP_PEERS=ws://127.0.0.1:{}/ws",
            "GOSSIP_CLUSTER=production",
            "GOSSIP_CLUSTER_KEYS_FILE=cluster.keys",
            "GOSSIP_MEMBERS_FILE=members",
            "GOSSIP_FOUND_AFTER=never",
        ]
    ),
)
def test_a_cluster_neither_runs_nor_reads_the_store_of_a_laptop(site, variable):
    site.try_a_value()
    site.deploy(**dict([variable.format(CLOSED).split("=")]))
    advice = f"{site.store} was created in development"
    assert site.evaluate("value('k')").startswith(f"NoEngine: {advice}")
    code, errors = site.fail_to_start()
    assert (code, advice in errors) == (1, True)


@pytest.mark.parametrize("kept", mostly_full(["production", "laptop"]))
def test_either_advice_leads_to_a_working_asgi_site(site, tmp_path, kept):
    with NodeProcess(free_port(), tmp_path / "production") as production:
        production.client.set("k", "production")
        site.try_a_value()
        site.deploy(GOSSIP_BOOTSTRAP_PEERS=production.url)
        with site.serve("uvicorn --port {port} shop.asgi:application") as server:
            server.wait_for("Uvicorn running")
            answer = site.client.read("k")
            assert (answer.status, b"created in development" in answer.body) == (503, True)
            if kept == "laptop":
                (site.store / "development").unlink()
            else:
                shutil.rmtree(site.store)
            eventually(site.client.is_ready)
            eventually(lambda: site.client.data() == production.client.data() == {"k": kept})


def test_a_lone_site_serves_the_store_with_one_warning_and_gives_it_to_no_peer(site, tmp_path):
    site.try_a_value()
    site.deploy()
    *values, logged = site.evaluate("value('k'), value('k'), logged")
    assert (values, str(logged).count("development_store")) == (["laptop"] * 2, 1)
    joins = {"GOSSIP_BOOTSTRAP_PEERS": site.url, "GOSSIP_FOUND_AFTER": "1000"}
    with site, NodeProcess(free_port(), tmp_path / "peer", settings=joins) as peer:
        assert (site.client.data(), peer.client.data()) == ({"k": "laptop"}, {})
        assert site.tail().count("development_store") == 1


@pytest.mark.parametrize(
    "line",
    mostly_full(
        [
            "uvicorn --port {port} shop.asgi:application",
            "daphne -p {port} shop.asgi:application",
            "django runserver --noreload {port}",
            "django rungossip",
        ]
    ),
)
def test_a_server_of_peers_marks_a_store_of_its_own_and_names_the_other(site, tmp_path, line):
    site.add({"settings.py": DAPHNE})
    site.evaluate(WRITE)
    joins = {"GOSSIP_BOOTSTRAP_PEERS": site.url}
    with site.serve(line) as server:
        eventually(site.client.is_ready, within=60)
        with NodeProcess(free_port(), tmp_path / "second", settings=joins) as second:
            second.client.set("second", 1)
            eventually(lambda: site.client.data() == {"second": 1})
        [warning] = re.findall("other_data_dir.*", server.text)
        assert re.search(f"data/{site.port}.*data/8000", warning)
    site.deploy(GOSSIP_CLUSTER="production")
    assert "created in development" in site.evaluate("value('second')")


def test_djangos_runserver_on_another_port_has_the_keys_of_the_shell(site):
    view = "lambda _: HttpResponse(services.get('k').data)"
    imports = "from django.http import HttpResponse\nfrom gossip import services"
    site.add({"urls.py": f"{imports}\nurlpatterns = [path('', {view})]"})
    site.settings["PORT"] = "8000"
    site.evaluate(WRITE)
    with site.serve("django runserver --noreload {port}"):
        eventually(lambda: listens(site.port), within=60)
        assert site.client.get("/").body == b"laptop"


def test_a_laptop_may_name_its_cluster_and_an_unmarked_store_gets_no_mark(site):
    site.settings["GOSSIP_CLUSTER"] = "production"
    site.try_a_value()
    assert site.evaluate(WRITE) == "laptop"
    (site.store / "development").unlink()
    site.evaluate(WRITE)
    site.deploy()
    assert site.evaluate("value('k')") == "laptop"


@pytest.mark.full
def test_git_takes_nothing_of_a_store(site):
    site.evaluate(WRITE)
    git = [program("git"), "-C", site.directory]
    subprocess.run([*git, "init", "-q"], check=True)
    assert subprocess.check_output([*git, "ls-files", "-o", "--exclude-standard", "data"]) == b""


def test_the_errors_of_a_first_deployment_lead_to_a_working_site(site):
    site.deploy()
    with socket.create_server(("127.0.0.1", site.port)), site.shell() as shell:
        [advice] = re.findall("`manage.py (.*?)`", shell("value('k')"))
        with site.serve(f"django {advice}") as worker:
            worker.wait_for("will lose this store")
            eventually(lambda: shell(WRITE) == "laptop")
        _, error = site.fail_to_start()
        assert "`rungossip --no-web`" in error
        [site.settings["GOSSIP_DATA_DIR"]] = re.findall("GOSSIP_DATA_DIR=(.*)", error)
        site.settings["PORT"] = str(free_port())
        with site.serve("django rungossip"):
            eventually(lambda: shell(WRITE) == "laptop")
    assert "will lose this store" not in error


def test_a_site_that_may_found_no_cluster_is_not_in_development(site):
    site.settings["GOSSIP_FOUND_AFTER"] = "never"
    with site.shell() as shell:
        assert [str(shell(code))[:8] for code in ("value('k')", WRITE)] == ["NoEngine"] * 2


@pytest.mark.full
@pytest.mark.parametrize("node_id", ["", "the-same-everywhere"])
def test_only_the_directory_that_has_used_a_database_server_starts_a_node_on_it(
    tmp_path, postgres_server, node_id
):
    url = postgres_server.url(postgres_server.new_database())
    database = f"""
from gossip.conf.databases import postgres, settings_of
DATABASES["gossip"] = settings_of(postgres().parse({url!r}), BASE_DIR)
GOSSIP = {{"NODE_ID": {node_id!r}}}
"""
    first, other = Site(tmp_path / "first"), Site(tmp_path / "other")
    for each in first, other:
        each.add({"settings.py": database})
    assert first.python("-m", "django", "migrate", "--database", "gossip")[0] == 0
    for _ in range(2):
        assert first.evaluate(WRITE) == "laptop"
        assert other.evaluate(WRITE).startswith("NoEngine")
        # That gives the other directory a key of its own.
        assert other.python("-m", "django", "gossip", "identity")[0] == 0


FORKS = """
import django, os, time
django.setup()
from gossip import services
from gossip.models import EntryRow
{}
parent = os.getpid()
if os.fork() == 0:
    while os.getppid() == parent:
        time.sleep(0.05)
    try:
        print(services.set("child", "written").data)
    except services.Unavailable as error:
        print(error)
"""


@pytest.mark.parametrize(
    ("before", "result"),
    [
        ("services.set('k', 1)", "would lose writes"),
        ("EntryRow.objects.count()", "would lose writes"),
        ("services.get('k')", "written"),
    ],
)
def test_a_child_starts_no_node_on_a_file_that_its_parent_had_open(site, before, result):
    site.evaluate(WRITE)
    assert result in site.python("-c", FORKS.format(before))[1]


def test_a_port_in_the_settings_names_the_directory_of_all_processes(site):
    site.add({"settings.py": f"GOSSIP = {{'PORT': {site.port}}}"})
    site.evaluate(WRITE)
    with site:
        assert site.client.data() == {"k": "laptop"}


@pytest.mark.full
def test_the_admin_shows_the_refusal_instead_of_the_laptops_values(site):
    urls = "from django.contrib import admin\nurlpatterns = [path('', admin.site.urls)]"
    site.add({"settings.py": ADMIN, "urls.py": urls})
    site.try_a_value()
    site.deploy(GOSSIP_FOUND_AFTER="never")
    pages = site.evaluate("""
from django.contrib.auth.models import User
from django.core.management import call_command
from django.test import Client
call_command("migrate", verbosity=0, skip_checks=True)
browser = Client()
browser.force_login(User.objects.create_superuser("root"))
[browser.get(f"/gossip/entryrow/{page}", follow=True).text for page in ("", "k/change/")]
""")
    assert [("created in development" in it, "laptop&quot;" in it) for it in pages] == [
        (True, False)
    ] * 2
