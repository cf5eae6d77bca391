"""Tests what serves reads and writes in each situation that `gossip.host.lookup` describes.

Test runs are covered by tests/gossip/testing/test_node_runners.py. gevent and uWSGI are covered by
tests/integration/sites/test_gevent.py and test_uwsgi.py.
"""

import json
import os
import shutil
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.management_commands import WITHOUT_PRIVILEGE
from tests.support import system
from tests.support.child_process import BackgroundProcess, run_command
from tests.support.marks import mostly_full
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess, suspend
from tests.support.sites.python_process import Shell
from tests.support.sites.temporary_projects import ADMIN, Project
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

WRITE = "services.set('k', {}).data"


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Project]:
    yield (made := Project(tmp_path))
    made.kill()


@pytest.fixture
def development(project: Project) -> Project:
    project.add({"settings.py": "DEBUG = True"})
    return project


def holder(project: Project) -> int:
    return json.loads((project.data_dir / "engine.lock").read_text())["pid"]


def refuses(shell: Shell, code: str) -> bool:
    return str(shell(code)).startswith("NoEngine: ")


def test_production_reads_need_existing_database_and_writes_need_running_node(
    project: Project,
) -> None:
    with project.shell() as shell:
        assert refuses(shell, "value('k')")
        assert refuses(shell, WRITE.format(1))
        assert not project.data_dir.exists()
        with project:
            assert (shell(WRITE.format(2)), shell("value('k')")) == (2, 2)
            assert project.stop() == 0
        assert (shell("value('k')"), shell("value('other')")) == (2, None)
        assert refuses(shell, WRITE.format(3))


def failed_write(project: Project) -> str:
    """Return the last line of the traceback of a write that fails."""
    program = "import django; django.setup(); from gossip import services; services.set('k', 1)"
    code, output = project.python("-c", program)
    assert code == 1, output
    return output.splitlines()[-1]


def test_traceback_of_write_without_node_says_how_to_start_one(project: Project) -> None:
    message = failed_write(project)
    assert "NoEngine: no node responds in" in message
    assert "or loading its keys, run `manage.py rungossip --no-web` as this user" in message


# Development


def test_traceback_names_file_in_place_of_data_directory(development: Project) -> None:
    development.data_dir.parent.mkdir(parents=True, exist_ok=True)
    development.data_dir.write_text("")
    message = failed_write(development)
    assert f"{development.data_dir} is a file, not a directory. Rename" in message


def test_log_says_that_keys_are_gone_after_data_directory_is_deleted(development: Project) -> None:
    with development.shell() as shell:
        assert shell("services.set('old', 1).data") == 1
        eventually(lambda: shell("logged"))
        shutil.rmtree(development.data_dir)
        eventually(lambda: "its keys are gone. The next write" in " ".join(shell("logged")))
        assert "changes from its peers" not in " ".join(shell("logged"))
        assert (shell(WRITE.format(2)), shell("value('old')")) == (2, None)


def test_development_reads_return_empty_data_and_create_no_files(development: Project) -> None:
    with development.shell() as shell:
        assert shell("value('k'), list(services.entries())") == [None, []]
        assert shell("import asyncio\nasyncio.run(services.aget('k'))") is None
        assert shell("logged") == []
    assert not development.data_dir.exists()


def test_development_write_starts_node_without_network_sockets_and_logs_one_line(
    development: Project,
) -> None:
    write = "services.set('k', 1); print('internet' * any(map(is_internet, range(3, 99))), end='')"
    program = f"""
import django, socket
django.setup()
from gossip import services
print(end="" if services.get("k") is None else "again\\n", flush=True)
def is_internet(descriptor):
    try:
        return socket.socket(fileno=socket.dup(descriptor)).family != socket.AF_UNIX
    except OSError:
        return False
{write}
"""
    for before in [], ["again"]:
        code, output = development.python("-W", "ignore::ResourceWarning", "-c", program)
        *earlier, line = output.splitlines()
        assert (code, earlier) == (0, before), output
        assert line.startswith(f"event=development_node data_dir={development.data_dir} ")
        # The node shut down cleanly, so its socket file is gone.
        assert not (development.data_dir / "node.sock").exists()


def test_two_shells_share_development_node_and_second_takes_over_when_first_exits(
    development: Project,
) -> None:
    with development.shell() as second:
        with development.shell() as first:
            assert first(WRITE.format(1)) == 1
            assert (second("value('k')"), second(WRITE.format(2))) == (1, 2)
            assert (first("value('k')"), holder(development)) == (2, first.process.pid)
            first.process.communicate()
        eventually(lambda: not second("services.ready().ready"))
        assert (second("value('k')"), second(WRITE.format(3))) == (2, 3)
        # The node's thread logs this line, and may do so after the write has returned.
        eventually(lambda: second("logged"))
        assert [line.split()[0] for line in second("logged")] == ["event=development_node"]


def test_concurrent_first_writes_start_only_one_development_node(development: Project) -> None:
    with development.shell() as shell:
        written = shell("""
import asyncio
from concurrent.futures import ThreadPoolExecutor
def write(number):
    assert value(f"k{number}") is None
    return asyncio.run(services.aset(f"k{number}", number)).data
list(ThreadPoolExecutor(8).map(write, range(8)))
""")
        eventually(lambda: shell("logged"))
        assert (written, len(shell("logged"))) == (list(range(8)), 1)


def test_rungossip_takes_over_development_node_and_applies_own_settings(
    development: Project, tmp_path: Path
) -> None:
    with development.shell() as shell, NodeProcess(free_port(), tmp_path / "peer") as peer:
        shell(WRITE.format(1))
        # Allow the development data to join a cluster.
        (development.data_dir / "development").unlink()
        development.settings["GOSSIP_BOOTSTRAP_PEERS"] = peer.url
        with development:
            assert holder(development) == development.pid
            assert shell(WRITE.format(2)) == 2
            eventually(lambda: peer.client.data() == {"k": 2})
            assert development.stop() == 0
        # The shell has no bootstrap peers, but the node's database now lists another member, so
        # development mode no longer applies and writes fail.
        assert shell("value('k')") == 2
        assert refuses(shell, WRITE.format(3))


@pytest.mark.full
def test_errors_include_pid_of_suspended_shell_that_runs_node(development: Project) -> None:
    with development.shell() as first, development.shell() as second:
        first(WRITE.format(1))
        suspend(first.process.pid)
        advice = f"process {first.process.pid} runs this node, and started at"
        code, output = development.fail_to_start()
        for line in output.splitlines()[-1], second(WRITE.format(2)):
            assert code == 1, line
            assert advice in line, line
            assert "Stop that process" in line, line
        first.process.send_signal(signal.SIGCONT)


def test_write_reports_why_development_node_cannot_start(development: Project) -> None:
    development.settings["GOSSIP_CLUSTER_KEYS_FILE"] = "missing.keys"
    with development.shell() as shell:
        error = shell(WRITE.format(1))
    assert error.startswith("Unavailable: the node cannot start: GOSSIP_CLUSTER_KEYS_FILE")


@pytest.mark.parametrize(
    "variable",
    mostly_full(
        ["GOSSIP_BOOTSTRAP_PEERS=ws://127.0.0.1:{}/ws", "GOSSIP_REDIS_URL=redis://127.0.0.1:{}"]
    ),
)
def test_bootstrap_peers_or_redis_disable_development_mode(
    development: Project, variable: str
) -> None:
    development.settings |= dict([variable.format(free_port()).split("=")])
    with development.shell() as shell:
        assert refuses(shell, "value('k')")
        assert refuses(shell, WRITE.format(1))


def test_corrupt_database_raises_instead_of_reading_as_empty(development: Project) -> None:
    development.data_dir.mkdir()
    (development.data_dir / "gossip.sqlite3").write_text("not a database" * 100)
    with development.shell() as shell:
        assert refuses(shell, "value('k')")
        assert refuses(shell, WRITE.format(1))


def test_development_mode_under_gevent_allows_reads_but_rejects_writes(
    development: Project,
) -> None:
    with development.shell(green=True) as shell:
        assert shell("value('k')") is None
        assert shell(WRITE.format(1)).startswith("NoEngine: under gevent")


def test_write_in_app_config_ready_works_in_development_mode(development: Project) -> None:
    ready = (
        "    def ready(self):\n        from gossip import services\n        services.set('k', 7)"
    )
    development.add({"apps.py": "from django.apps import AppConfig\nclass Shop(AppConfig):"})
    development.add({"apps.py": f"    name = 'shop'\n{ready}"})
    # The `rungossip` process first starts a development node for the write in `ready()`, and then
    # replaces it with the real node.
    with development:
        assert development.client.data() == {"k": 7}
        assert development.stop() == 0


def test_django_test_environment_does_not_see_or_change_development_data(
    development: Project,
) -> None:
    with development.shell() as shell:
        shell(WRITE.format(1))
        shell("from django.test import utils\nutils.setup_test_environment()")
        assert (shell("value('k')"), shell(WRITE.format(2))) == (None, 2)
        assert shell("utils.teardown_test_environment()\nvalue('k')") == 1


def test_admin_pages_work_in_development_mode_before_first_write(development: Project) -> None:
    urls = "from django.contrib import admin\nfrom django.urls import path\n"
    development.add(
        {"settings.py": ADMIN, "urls.py": f"{urls}urlpatterns = [path('', admin.site.urls)]"}
    )
    with development.shell() as shell:
        pages = shell("""
from django.contrib.auth.models import User
from django.core.management import call_command
from django.test import Client
call_command("migrate", verbosity=0, skip_checks=True)
browser = Client()
browser.force_login(User.objects.create_superuser("root"))
pages = [browser.get(f"/gossip/{table}row/") for table in ("entry", "peer", "node")]
[(page.status_code, "may be missing" in page.text) for page in pages]
""")
    assert pages == [[200, False]] * 3


# Async views

ASYNC_VIEWS = {
    "settings.py": """
CONSTANCE_BACKEND, CONSTANCE_CONFIG = "gossip.constance.GossipBackend", {"ROWS": (-1, "")}
""",
    "asgi.py": """
from django.core.asgi import get_asgi_application
import gossip
application = gossip.embed(get_asgi_application())
""",
    "urls.py": """
from constance import config
from django.http import JsonResponse
from django.urls import path
from gossip import services

async def read(request):
    return JsonResponse(int(config.ROWS), safe=False)

async def write(request, rows):
    await config.aset("ROWS", rows)
    try:
        services.set("k", 1)
    except RuntimeError as error:
        return JsonResponse(str(error), safe=False)

urlpatterns = [path("", read), path("<int:rows>", write)]
""",
}


def test_sync_reads_work_in_async_views_during_blue_green_deployment(project: Project) -> None:
    """The second server uses another port, and shares the first one's node until that stops."""
    project.add(ASYNC_VIEWS)
    blue, green = (Project(project.directory / name) for name in ("blue", "green"))

    def serve(server: Project):
        command = [sys.executable, "-m", "uvicorn", "--port", str(server.port)]
        env = project.environment() | {"PORT": str(server.port)}
        return BackgroundProcess(
            [*command, "shop.asgi:application"], env=env, cwd=project.directory
        )

    with serve(blue) as old:
        old.wait_for("Uvicorn running")
        with serve(green) as new:
            new.wait_for("Uvicorn running")
            assert [each.client.get("/").json for each in (blue, green)] == [-1, -1]
            for rows, writer in enumerate([blue, green] * 3):
                assert "await aset() instead" in writer.client.get(f"/{rows}").json
                assert [each.client.get("/").json for each in (blue, green, green)] == [rows] * 3
            old.stop()
            eventually(lambda: green.client.get("/7").status == 200)
            assert (green.client.get("/").json, holder(project)) == (7, new.child.pid)
            assert "node_failed" not in new.text


def test_read_in_settings_module_explains_that_settings_are_loading(project: Project) -> None:
    project.add({"settings.py": "from gossip import services\nservices.get_value('k')"})
    last = failed_write(project)
    assert "can't be read or written while Django loads the settings" in last
    assert "INSTALLED_APPS" not in last


# Attempts to use an installed node


@pytest.mark.full
@pytest.mark.parametrize("mode", [0o700, 0o755], ids=oct)
@pytest.mark.parametrize("debug", [False, True], ids=["production", "DEBUG"])
def test_error_names_both_users_if_running_node_belongs_to_another_user(
    project: Project, debug: bool, mode: int
) -> None:
    system.needs("root", os.geteuid() == 0)
    project.add({"settings.py": f"DEBUG = {debug}"})
    use = "import django; django.setup(); from gossip import services; services."
    attempts = [("-c", f"{use}set('k', 1)"), ("-m", "django", "rungossip", "--no-web")]
    # With an open directory, a read reports the permissions of the database file instead.
    attempts += [("-c", f"{use}get('k')")] * (mode == 0o700)
    with project:
        project.data_dir.chmod(mode)
        for path in project.data_dir, *project.data_dir.iterdir():
            os.chown(path, 54_321, 54_321)
        for arguments in attempts:
            command = [*WITHOUT_PRIVILEGE, sys.executable, *arguments]
            done = run_command(command, env=project.environment(), status=None)
            assert done.returncode
            assert "the user 54321, but this process runs as the user root" in done.stderr
            assert "docs/django/serve.md#choose-a-setup" in done.stderr
            assert "no node responds" not in done.stderr


@pytest.mark.full
def test_error_blames_killed_node_if_its_owner_shares_directory(project: Project) -> None:
    system.needs("root", os.geteuid() == 0)
    with project:
        project.kill()
    for path in project.data_dir, *project.data_dir.iterdir():
        os.chown(path, 54_321, 0)
        path.chmod(0o750 if path.is_dir() else 0o660)
    write = "import django; django.setup(); from gossip import services; services.set('k', 1)"
    command = [*WITHOUT_PRIVILEGE, sys.executable, "-c", write]
    done = run_command(command, env=project.environment(), status=None)
    assert "no node responds" in done.stderr


def url_warnings(shell: Shell) -> list[str]:
    return [line for line in shell("logged") if line.startswith("event=url_ignored ")]


def test_development_logs_one_warning_that_gossip_url_is_ignored(development: Project) -> None:
    development.settings["GOSSIP_URL"] = "http://user:secret@localhost:1"
    with development.shell() as first, development.shell() as second:
        assert first("value('k')") is None
        [warning] = url_warnings(first)
        assert "GOSSIP_URL" in warning
        assert "secret" not in warning
        assert (first(WRITE.format(1)), first("value('k')")) == (1, 1)
        assert url_warnings(first) == [warning]
        # This process reads from the development node of the first one.
        assert second("value('k')") == 1
        assert url_warnings(second) == [warning]


def test_production_site_logs_no_warning_about_gossip_url(project: Project) -> None:
    project.settings["GOSSIP_URL"] = f"http://localhost:{project.port}"
    with project, project.shell() as shell:
        assert (shell(WRITE.format(1)), shell("value('k')")) == (1, 1)
        assert url_warnings(shell) == []
    assert "url_ignored" not in project.output.read_text()
