"""Tests a site under uWSGI, which forks from C code after the site reads a key at import time."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.child_process import BackgroundProcess
from tests.support.clients.node_client import Client
from tests.support.network.ports import free_port
from tests.support.sites.temporary_projects import Project
from tests.support.system import program
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

FILES = {
    "wsgi.py": """
import threading
from django.core.wsgi import get_wsgi_application
from gossip import services
application = get_wsgi_application()
AT_IMPORT = [services.get("k").data, threading.active_count() > 1]
try:
    AT_IMPORT.append(services.set("early", 1).data)
except services.NoEngine as error:
    AT_IMPORT.append("uWSGI" in str(error) and "refused")
""",
    "urls.py": """
import os
from django.http import JsonResponse
from django.urls import path
from gossip import services

def page(request):
    from shop.wsgi import AT_IMPORT
    services.set(f"seen/{os.getpid()}", 1)
    return JsonResponse({"pid": os.getpid(), "k": services.get("k").data, "import": AT_IMPORT})

urlpatterns = [path("", page)]
""",
}


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    with Project(tmp_path_factory.mktemp("project"), FILES) as made:
        yield made


@pytest.mark.parametrize(
    ("options", "at_import"),
    [
        # Reading at import time must not start a thread in the process that later forks, because
        # some of the forked workers would hang.
        ("--master --max-requests 3 --min-worker-lifetime 0", [1, False, "refused"]),
        ("", [1, False, "refused"]),
        ("--master --lazy-apps", [1, True, 1]),
    ],
)
def test_every_uwsgi_worker_can_read_and_write_keys(
    project: Project, options: str, at_import: list
) -> None:
    uwsgi, port = program("uwsgi", str(Path(sys.executable).parent)), free_port()
    typed = f"--http-socket 127.0.0.1:{port} --processes 2 --enable-threads {options}"
    command = [uwsgi, *typed.split(), "--need-app", "--module", "shop.wsgi"]
    project.client.set("k", 1)
    pages = {}

    def two_workers_have_answered() -> bool:
        page = Client(port).get("/")
        assert page.status == 200, server.text
        pages[page.json["pid"]] = page.json
        return len(pages) >= 2

    with BackgroundProcess(command, env=project.environment(), cwd=project.directory) as server:
        eventually(lambda: server.text.count(") ready in") >= 1 + ("lazy" in options))
        project.client.set("k", 2)
        eventually(two_workers_have_answered)
    for pid, page in pages.items():
        assert page == {"pid": pid, "k": 2, "import": at_import}
        assert f"seen/{pid}" in project.client.data()
