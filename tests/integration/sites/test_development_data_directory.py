"""Tests a site's default data directory, and what happens if development data is deployed.

A directory that was created in development contains a marker file called `development`.
"""

import re
import shutil
import socket
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.child_process import BackgroundProcess, run_command
from tests.support.clients.raw_sockets import listens
from tests.support.marks import mostly_full
from tests.support.network.closed_port import CLOSED
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import with_key
from tests.support.nodes.node_process import NodeProcess
from tests.support.sites.temporary_projects import ADMIN, SITE, Project
from tests.support.system import program
from tests.support.waiting import eventually

WRITE = "services.set('k', 'laptop').data"
DAPHNE = "INSTALLED_APPS.insert(0, 'daphne')\nASGI_APPLICATION = 'shop.asgi.application'"


class Site(Project):
    """A project that doesn't set `GOSSIP_DATA_DIR`, and so uses the default data directory."""

    def __init__(self, directory):
        super().__init__(directory, SITE | {"settings.py": "DEBUG = True"})
        self.settings["GOSSIP_DATA_DIR"] = ""
        self.store = directory / "data" / str(self.port)

    def evaluate(self, code):
        with self.shell() as shell:
            return shell(code)

    def try_a_value(self):
        assert self.evaluate(WRITE) == "laptop"

    def deploy(self, **variables):
        self.add({"settings.py": "DEBUG = False"})
        self.settings |= variables

    def require_token(self):
        self.client.token = self.settings["GOSSIP_API_TOKENS"] = "a-token-of-the-test"

    def serve(self, line):
        command = [sys.executable, "-m", *line.format(port=self.port).split()]
        return BackgroundProcess(command, env=self.environment(), cwd=self.directory)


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
def test_production_cluster_rejects_development_data_directory(site, variable):
    site.try_a_value()
    site.deploy(**dict([variable.format(CLOSED).split("=")]))
    advice = f"{site.store} was created in development"
    assert site.evaluate("value('k')").startswith(f"NoEngine: {advice}")
    code, errors = site.fail_to_start()
    assert code == 1
    assert advice in errors


@pytest.mark.parametrize("kept", mostly_full(["production", "laptop"]))
def test_site_recovers_after_deleting_development_marker_or_directory(site, tmp_path, kept):
    key = with_key(tmp_path)
    with NodeProcess(free_port(), tmp_path / "production", settings=key) as production:
        production.client.set("k", "production")
        site.settings["GOSSIP_DATA_DIR"] = str(site.store)
        site.try_a_value()
        site.deploy(GOSSIP_BOOTSTRAP_PEERS=production.url, **key)
        site.require_token()
        with site.serve("uvicorn --port {port} shop.asgi:application") as server:
            server.wait_for("Uvicorn running")
            answer = site.client.read("k")
            assert answer.status == 503
            assert b"created in development" in answer.body
            if kept == "laptop":
                (site.store / "development").unlink()
            else:
                shutil.rmtree(site.store)
            eventually(site.client.is_ready)
            eventually(lambda: site.client.data() == production.client.data() == {"k": kept})


def test_deployed_single_node_serves_development_data_but_rejects_peers(site, tmp_path):
    site.try_a_value()
    site.deploy()
    *values, logged = site.evaluate("value('k'), value('k'), logged")
    assert (values, str(logged).count("development_store")) == (["laptop"] * 2, 1)
    joins = {"GOSSIP_BOOTSTRAP_PEERS": site.url, "GOSSIP_FOUND_AFTER": "1000"}
    peer = NodeProcess(free_port(), tmp_path / "peer", settings=joins)
    with site, ExitStack() as held:
        held.callback(peer.kill)
        peer.start()
        eventually(lambda: listens(peer.port))
        eventually(lambda: b"A cluster already exists" in peer.client.get("/gossip/health").body)
        assert (site.client.data(), peer.client.is_ready()) == ({"k": "laptop"}, False)
        assert site.tail().count("development_store") == 1
        [refusal] = re.findall("peer_refused.*", site.tail())
        [mark] = re.findall(r"/\S+/development", refusal)
        Path(mark).unlink()
        peer.wait_ready()
        assert peer.client.data() == {"k": "laptop"}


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
def test_development_server_creates_data_directory_per_port_and_warns_if_another_exists(
    site, tmp_path, line
):
    site.add({"settings.py": DAPHNE})
    site.evaluate(WRITE)
    site.store.rename(site.store.with_name("8000"))
    joins = {"GOSSIP_BOOTSTRAP_PEERS": site.url}
    # Under uvicorn or Daphne, a site doesn't trust local peers or readers.
    site.settings |= {"GOSSIP_ADMISSION": "off", "GOSSIP_READ_ACCESS": "open"}
    with site.serve(line) as server:
        eventually(site.client.is_ready)
        with NodeProcess(free_port(), tmp_path / "second", settings=joins) as second:
            second.client.set("second", 1)
            eventually(lambda: site.client.data() == {"second": 1})
        [warning] = re.findall("other_data_dir.*", server.text)
        assert re.search(f"data/{site.port}.*data/8000", warning)
    site.deploy(GOSSIP_CLUSTER="production")
    assert "created in development" in site.evaluate("value('second')")


@pytest.mark.parametrize("line", mostly_full(["shell -c {read}", "gossip identity"]))
def test_process_with_empty_data_directory_warns_about_other_directories(site, line):
    site.evaluate(WRITE)
    shutil.copytree(site.store, site.store.with_name("3001"), ignore=lambda *_: ["node.sock"])
    site.store.rename(site.store.with_name("8000"))
    words = line.format(read="__import__('gossip.services').services.get('k')").split()
    [warning] = re.findall("other_data_dir.*", site.python("-m", "django", *words)[1])
    assert re.search(f"data/{site.port}.*data/3001.*data/8000", warning)


def test_process_started_before_worker_connects_to_it_later(site):
    with site.shell() as early:
        assert early("value('k')") is None
        with site:
            assert early(WRITE) == "laptop"
            assert site.client.data() == {"k": "laptop"}


@pytest.mark.parametrize("case", mostly_full(["plain", "an older store", "deployed"]))
def test_wsgi_runserver_on_other_port_reads_keys_written_in_shell(site, case):
    view = "lambda _: HttpResponse(services.get('k').data)"
    imports = "from django.http import HttpResponse\nfrom gossip import services"
    site.add({"urls.py": f"{imports}\nurlpatterns = [path('', {view})]"})
    if case == "an older store":
        site.evaluate("services.set('k', 'older').data")
    site.settings["PORT"] = "5000"
    site.evaluate(WRITE)
    if case == "deployed":
        site.deploy()
    with site.serve("django runserver --noreload {port}") as server:
        eventually(lambda: listens(site.port))
        assert site.client.get("/").body == b"laptop"
        named = re.search(f"other_data_dir.*data/5000.*data/{site.port}", server.text)
        assert bool(named) == (case == "an older store")


def test_deleting_development_marker_file_allows_data_to_be_used_in_production(site):
    site.settings["GOSSIP_CLUSTER"] = "production"
    site.try_a_value()
    assert site.evaluate(WRITE) == "laptop"
    (site.store / "development").unlink()
    site.evaluate(WRITE)
    site.deploy()
    assert site.evaluate("value('k')") == "laptop"


@pytest.mark.full
def test_git_ignores_data_directory(site):
    site.evaluate(WRITE)
    git = [program("git"), "-C", site.directory]
    run_command([*git, "init", "-q"])
    assert run_command([*git, "ls-files", "-o", "--exclude-standard", "data"]).stdout == ""


@pytest.mark.parametrize(
    "line",
    mostly_full(
        [
            "django rungossip --no-web",
            "django rungossip",
            "django rungossip --with-redis",
            "django gossip identity",
            "uvicorn --port {port} shop.asgi:application",
            "daphne -p {port} shop.asgi:application",
        ]
    ),
)
def test_deployed_site_refuses_to_create_default_data_directory(site, line):
    site.deploy()
    with site.serve(line) as server:
        server.wait_for("Set GOSSIP_DATA_DIR to a directory that survives deployments")
        assert server.wait() != 0
    assert "Traceback" not in server.text
    assert not site.store.parent.exists()


@pytest.mark.parametrize(("redis", "is_refused"), [("", True), ("unix:///no/redis.sock", False)])
def test_deployed_wsgi_site_needs_data_directory_unless_redis_is_set(site, redis, is_refused):
    site.deploy(GOSSIP_REDIS_URL=redis)
    code = "import gossip, django.core.wsgi as w; gossip.embed(w.get_wsgi_application())"
    status, output = site.python("-c", code)
    assert (status != 0, "Set GOSSIP_DATA_DIR" in output) == (is_refused, is_refused), output


def test_commands_of_deployed_site_work_without_creating_default_data_directory(site):
    static = "INSTALLED_APPS += ['django.contrib.staticfiles']\nSTATIC_URL, STATIC_ROOT = 's/', "
    site.add({"settings.py": f"{static}{str(site.directory / 'static')!r}"})
    site.deploy()
    for command in "check", "collectstatic", "migrate":
        code, output = site.python("-m", "django", command)
        assert code == 0, output
    for error in site.evaluate(WRITE), site.evaluate("value('k')"):
        assert re.match("NoEngine: DEBUG is off.*Set GOSSIP_DATA_DIR", error)
    assert not site.store.parent.exists()


def test_deployed_site_uses_existing_default_data_directory(site):
    site.deploy()
    site.store.mkdir(parents=True)
    with site:
        site.try_a_value()


@pytest.mark.parametrize(("path", "is_marked"), [("node", True), ("../node", False)])
def test_given_data_directory_is_development_data_only_inside_project(tmp_path, path, is_marked):
    site = Site(tmp_path / "project")
    site.settings["GOSSIP_DATA_DIR"] = path
    site.try_a_value()
    site.deploy(GOSSIP_CLUSTER="production")
    assert ("created in development" if is_marked else "laptop") in site.evaluate("value('k')")


def test_advice_in_error_messages_is_enough_to_complete_first_deployment(site):
    site.deploy(GOSSIP_DATA_DIR=str(site.store))
    with socket.create_server(("127.0.0.1", site.port)), site.shell() as shell:
        [advice] = re.findall("`manage.py (.*?)`", shell("value('k')"))
        with site.serve(f"django {advice}"):
            eventually(lambda: shell(WRITE) == "laptop")
        _, error = site.fail_to_start()
        assert "`rungossip --no-web`" in error
        site.settings["PORT"] = str(free_port())
        with site.serve("django rungossip"):
            eventually(lambda: shell(WRITE) == "laptop")


def test_shell_starts_no_development_node_if_cluster_bootstrapping_is_disabled(site):
    site.settings["GOSSIP_FOUND_AFTER"] = "never"
    with site.shell() as shell:
        assert [str(shell(code))[:8] for code in ("value('k')", WRITE)] == ["NoEngine"] * 2


def on_server(url, node_id=""):
    return f"""
from gossip.conf.databases import postgres, settings_of
DATABASES["gossip"] = settings_of(postgres().parse({url!r}), BASE_DIR)
GOSSIP = {{"NODE_ID": {node_id!r}}}
"""


@pytest.mark.full
def test_warning_about_using_development_database_in_production_names_postgres_database(
    site, postgres_server
):
    name = postgres_server.new_database()
    site.add({"settings.py": on_server(postgres_server.url(name))})
    assert site.python("-m", "django", "migrate", "--database", "gossip")[0] == 0
    site.try_a_value()
    site.deploy()
    [warning] = [it for it in site.evaluate("value('k'), logged")[1] if "development_store" in it]
    site.deploy(GOSSIP_FOUND_AFTER="never")
    for advice in warning, site.evaluate("value('k')"):
        assert re.search(f"{name} to an empty database", advice)


def test_write_refuses_to_start_development_node_if_database_lists_other_members(site, tmp_path):
    joins = {"GOSSIP_BOOTSTRAP_PEERS": site.url}
    with site, NodeProcess(free_port(), tmp_path / "peer", settings=joins) as peer:
        peer.client.set("k", 1)
        eventually(lambda: site.client.data() == {"k": 1})
        site.stop()
    assert "its node has stored other members" in site.evaluate(WRITE)


@pytest.mark.full
@pytest.mark.parametrize("node_id", ["", "the-same-everywhere"])
def test_development_node_refuses_database_that_belongs_to_another_data_directory(
    tmp_path, postgres_server, node_id
):
    name = postgres_server.new_database()
    database = on_server(postgres_server.url(name), node_id)
    first, other = Site(tmp_path / "first"), Site(tmp_path / "other")
    for each in first, other:
        each.add({"settings.py": database})
    assert first.python("-m", "django", "migrate", "--database", "gossip")[0] == 0
    for _ in range(2):
        assert first.evaluate(WRITE) == "laptop"
        assert re.match(f"NoEngine.*another data directory.*{name}", other.evaluate(WRITE))
        # This command creates a private key in the other directory. The second pass checks that
        # this doesn't let the other directory use the database.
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
        ("EntryRow.objects.count()", "written"),
        ("services.get('k')", "written"),
    ],
)
def test_forked_child_starts_node_only_if_parent_did_not_run_one(site, before, result):
    site.evaluate(WRITE)
    assert result in site.python("-c", FORKS.format(before))[1]


def test_port_setting_selects_same_data_directory_for_all_processes(site):
    site.add({"settings.py": f"GOSSIP = {{'PORT': {site.port}}}"})
    site.evaluate(WRITE)
    with site:
        assert site.client.data() == {"k": "laptop"}


@pytest.mark.full
def test_admin_shows_error_instead_of_development_data_in_production(site):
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


ADMIN_TEST = """
from django.contrib.auth.models import User
from django.test import TestCase

class Admin(TestCase):
    databases = "__all__"

    def test_the_list_opens(self):
        self.client.force_login(User.objects.create_superuser("root"))
        self.assertEqual(self.client.get("/gossip/entryrow/").status_code, 200)
"""


@pytest.mark.full
def test_development_marker_does_not_break_site_admin_tests(site):
    urls = "from django.contrib import admin\nurlpatterns = [path('', admin.site.urls)]"
    site.add({"settings.py": ADMIN, "urls.py": urls, "tests.py": ADMIN_TEST})
    site.add({"settings.py": "SILENCED_SYSTEM_CHECKS = ['admin.E402', 'admin.E404']"})
    site.settings["GOSSIP_CLUSTER"] = "production"
    site.try_a_value()
    code, output = site.python("-m", "django", "test", "shop")
    assert code == 0, output
    assert "Ran 1 test" in output, output
