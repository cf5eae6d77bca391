"""A user's settings in the standalone project either take effect or cause a warning.

Common tools, such as pytest, git and ruff, also work with apps added to that project.
"""

import re
import shutil
import sys

import pytest

from tests.support.child_process import ROOT, run_command
from tests.support.nodes.node_process import Launch
from tests.support.sites.shop_project import SEPARATE, Shop
from tests.support.sites.temporary_projects import Checkout

SETTINGS = "gossipnode/settings.py"
APP = {SETTINGS: 'INSTALLED_APPS += ["shop"]', "shop/__init__.py": ""}
TOKEN = "a-token-of-this-test"
QUERY = "from django.db import connection; connection.cursor().execute('select {}')"
COMMAND = """
from django.core.management import BaseCommand
class Command(BaseCommand):
    def handle(self, **options):
        {}
"""
MIGRATION = """
from django.db import migrations
class Migration(migrations.Migration):
    operations = [migrations.RunSQL("select missing")]
"""


def ids(output):
    return sorted(re.findall(r"\(gossip\.(\w+)\)", output))


def run_in(checkout, *words):
    env = checkout.environment()
    return run_command(words, cwd=checkout.cwd, env=env, status=None)


def test_applying_system_check_hints_clears_warnings_caused_by_adding_an_app(tmp_path):
    checkout = Checkout(tmp_path)
    assert "no issues" in checkout.manage("check")
    checkout.add(APP)
    output = checkout.manage("check")
    assert ids(output) == ["W013"]
    checkout.add({SETTINGS: "\n".join(re.findall(r"`([A-Z_]+ \+?= .*?)`", output))})
    assert "no issues" in checkout.manage("check")


def test_consumer_with_origin_validator_triggers_allowed_hosts_warning(tmp_path):
    route = "from django.urls import path\nwebsocket_urlpatterns += [path('door', print)]"
    checkout = Checkout(tmp_path, {"gossipnode/routing.py": route})
    assert ids(checkout.manage("check")) == []
    guarded = """
from channels.security.websocket import AllowedHostsOriginValidator
websocket_urlpatterns += [path("guarded", AllowedHostsOriginValidator(print))]
"""
    checkout.add({"gossipnode/routing.py": guarded})
    assert ids(checkout.manage("check")) == ["W013"]


@pytest.mark.parametrize("launch", Launch)
def test_every_server_logs_settings_warnings_without_revealing_tokens(tmp_path, launch):
    checkout = Checkout(tmp_path, APP, launch=launch)
    checkout.add({SETTINGS: f"GOSSIP_API_TOKENS = os.environ['GOSSIP_READ_TOKENS'] = {TOKEN!r}"})
    with checkout:
        output = checkout.tail()
    for word in ("ALLOWED_HOSTS", "GOSSIP_API_TOKENS", "GOSSIP_READ_TOKENS"):
        assert word in output
    assert TOKEN not in output


def test_no_warning_for_settings_explicitly_passed_to_node(tmp_path):
    edit = """
from dataclasses import replace
from gossip.conf import load_given
GOSSIP_BOOTSTRAP_PEERS = [GOSSIP.gossip_public_url, "ws://localhost:1/ws"]
GOSSIP_MAX_TTL = os.environ.get("GOSSIP_MAX_TTL")
GOSSIP = load_given({"GOSSIP_BOOTSTRAP_PEERS": GOSSIP_BOOTSTRAP_PEERS}, os.environ, BASE_DIR)
os.environ["GOSSIP_REGION"] = "north"
GOSSIP = replace(GOSSIP, fanout=5, region="north")
"""
    assert "no issues" in Checkout(tmp_path, {SETTINGS: edit}, GOSSIP_FANOUT="4").manage("check")


def test_system_check_reports_gossip_settings_dict_in_standalone_project(tmp_path):
    checkout = Checkout(tmp_path, {SETTINGS: "GOSSIP = {'GOSSIP_FANOUT': 4}"})
    assert f"GOSSIP_DATA_DIR={checkout.data_dir}" in checkout.manage("check")
    closed = {"DEFAULT_PERMISSION_CLASSES": ["rest_framework.permissions.IsAuthenticated"]}
    checkout.add({SETTINGS: f"REST_FRAMEWORK = {closed}"})
    assert "the GOSSIP dictionary" in checkout.manage("check", status=1)


def test_daphne_fails_to_start_when_settings_file_sets_different_host(tmp_path):
    checkout = Checkout(tmp_path, launch=Launch.DAPHNE)
    file = tmp_path / SETTINGS
    file.write_text(f"import os; os.environ['HOST'] = '127.0.0.2'\n{file.read_text()}")
    assert "HOST=127.0.0.2 is set, but" in checkout.fail_to_start()[1]


def test_project_commands_print_no_extra_output_and_keep_tracebacks(tmp_path):
    checkout = Checkout(tmp_path, APP)
    checkout.add(
        {
            "shop/management/commands/tidy.py": COMMAND.format(QUERY.format(1)),
            "shop/management/commands/faulty.py": COMMAND.format(QUERY.format("missing")),
            "shop/migrations/__init__.py": "",
            "shop/migrations/0001_initial.py": MIGRATION,
        }
    )
    assert "Traceback" in checkout.manage("migrate", status=1)
    assert checkout.manage("tidy", "--skip-checks") == ""
    assert "faulty.py" in checkout.manage("faulty", status=1)
    output = checkout.manage("shell", "-v0", "-c", QUERY.format("missing"), status=1)
    assert "Traceback" in output
    assert "the database is" not in output


def test_migrate_lists_nothing_at_verbosity_0(tmp_path):
    assert "Applied" not in Shop(tmp_path).manage("migrate", "-v0")


def test_migrate_fails_if_app_table_already_exists_in_separate_project_database(tmp_path):
    shop = Shop(tmp_path, SEPARATE)
    shop.manage("migrate", "shop")
    shop.manage("migrate", "shop", "zero", "--fake")
    assert "already exists" in shop.manage("migrate", "shop", status=1)


def test_fork_inherits_sqlite_connection_only_while_cursor_is_open(tmp_path):
    program = """
import os
from django.db import connection
from gossip.stores.sqlite import is_inherited
cursor = connection.cursor()
for _ in range(2):
    if not os.fork():
        os._exit(is_inherited(connection.settings_dict["NAME"]))
    print(bool(os.wait()[1]))
    if connection.connection:
        cursor.close()
"""
    checkout = Checkout(tmp_path)
    checkout.data_dir.mkdir(exist_ok=True)
    assert "True\nFalse\n" in checkout.manage("shell", "-c", program)


def test_gossip_pytest_fixture_is_available_in_project_app(tmp_path):
    checkout = Checkout(tmp_path, APP | {"shop/test_it.py": "def test_it(gossip): pass"})
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    ended = run_in(checkout, sys.executable, "-m", "pytest", "-p", "no:schemathesis", "shop")
    assert "1 passed" in ended.stdout, ended


@pytest.mark.full
def test_gitignore_covers_node_data_but_not_app_directories(tmp_path):
    checkout = Checkout(tmp_path)
    shutil.copy(ROOT / ".gitignore", tmp_path)
    run_in(checkout, "git", "init")
    ended = run_in(checkout, "git", "check-ignore", "data/a", "shop/data/a", "shop/static/dist/a")
    assert ended.stdout == "data/a\n"


def test_make_check_lint_accepts_app_generated_by_startapp(tmp_path):
    checkout = Checkout(tmp_path, {"gossipnode/urls.py": "import shop\n\nurlpatterns += shop.urls"})
    checkout.manage("startapp", "shop")
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    shutil.copytree(ROOT / "gossip", tmp_path / "gossip")
    for name in ("devtools", "docs", "tests"):
        (tmp_path / name).mkdir()
    make = ("make", "-f", ROOT / "Makefile", "--dry-run", "-o", "venv-dev", "check")
    formatting, lint = re.findall(r"/(ruff .*)", run_in(checkout, *make).stdout)
    for line in (formatting, lint):
        ended = run_in(checkout, sys.executable, "-m", *line.split())
        assert ended.returncode == 0, ended.stdout
