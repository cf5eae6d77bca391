"""Tests that real gunicorn WSGI workers receive signals from a node in a separate process."""

import os
import signal
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from channels.routing import ProtocolTypeRouter
from django.contrib.staticfiles.handlers import ASGIStaticFilesHandler, StaticFilesHandler
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.wsgi import WSGIHandler

from gossip.host.entry import wsgi
from gossip.signals import entry_changed
from tests.support.child_process import BackgroundProcess, checkout_environment, run_python
from tests.support.clients.node_client import Client
from tests.support.marks import mostly_full
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.quick

WORKERS = [
    "--preload",
    "--threads 4",
    "--worker-class sync",
    "--threads 4 --preload",
]
if TYPE_CHECKING:
    from wsgiref.types import WSGIEnvironment

    from gossip.utils.asgi import Scope

SETTINGS = "tests.support.sites.wsgi_site.settings"
Page = dict[str, Any]
WSGI = """
from django.core.wsgi import get_wsgi_application
import gossip
application = get_wsgi_application()
wrapped = gossip.embed(application)
"""


class Site:
    """A site under gunicorn, and the node that it uses."""

    server: BackgroundProcess

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory, self._stack = directory, stack
        self._port = free_port()
        self.client = Client(self._port)
        self.node = stack.enter_context(NodeProcess(free_port(), directory / "node"))
        self.node.client.set("price", 100)
        (directory / "wsgi.py").write_text(WSGI)

    def serve(self, options: str, application: str = "wsgi:application", **variables: str) -> None:
        typed = f"-m gunicorn -b 127.0.0.1:{self._port} --no-control-socket {options} {application}"
        self.run(typed.split(), "Booting worker", **variables)

    def run(self, arguments: list[str], ready: str, **variables: str) -> None:
        env = checkout_environment(
            DJANGO_SETTINGS_MODULE=SETTINGS,
            GOSSIP_DATA_DIR=str(self.node.data_dir),
            **variables,
        )
        server = BackgroundProcess([sys.executable, *arguments], env=env, cwd=self._directory)
        self.server = self._stack.enter_context(server)
        # Stop gunicorn cleanly, so that its workers finish their shutdown.
        self._stack.callback(self.server.stop)
        self.server.wait_for(ready)

    def page(self) -> Page:
        page: Page = self.client.get("/").json
        return page

    def each(self, workers: int, wanted: Callable[[Page], object]) -> dict[int, Page]:
        """Poll until `workers` processes have returned a page that matches. Return pages by PID."""
        pages: dict[int, Page] = {}

        def enough() -> bool:
            # Send the requests concurrently, or a single worker might handle all of them.
            for page in pool.map(lambda _: self.page(), range(8)):
                if wanted(page):
                    pages[page["pid"]] = page
            return len(pages) >= workers

        with ThreadPoolExecutor(8) as pool:
            eventually(enough)
        return pages

    def reprice(self, price: int, workers: int) -> dict[int, Page]:
        self.node.client.set("price", price)
        return self.each(workers, lambda page: page["price"] == price)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with ExitStack() as stack:
        site = Site(tmp_path, stack)
        yield site
    assert "Traceback" not in site.server.text, site.server.text
    assert site.server.child.returncode == 0


@pytest.mark.slow
@pytest.mark.parametrize("options", mostly_full(WORKERS))
def test_each_wsgi_worker_receives_each_signal_once_even_after_reload(
    site: Site, options: str
) -> None:
    site.serve(f"--workers 2 {options}")
    first = site.each(2, lambda page: page["price"] == 100)
    site.reprice(80, 2)
    site.client.get("/send")
    for page in site.each(2, lambda page: "message hello" in page["heard"]).values():
        # There is no signal for entries that already existed, and no background job has run.
        assert (page["heard"], page["senders"]) == (["price", "message hello"], 1)
    site.server.child.send_signal(signal.SIGHUP)
    later = site.each(2, lambda page: page["pid"] not in first)
    site.node.client.set("price", 60)
    site.each(2, lambda page: page["pid"] in later and page["price"] == 60)


@pytest.mark.slow
@pytest.mark.parametrize("options", mostly_full(WORKERS[:2]))
def test_wsgi_worker_receives_changes_missed_during_node_restart(site: Site, options: str) -> None:
    site.serve(options)
    worker = site.page()["pid"]
    for price, end in (80, site.node.stop), (60, site.node.kill):
        # Pause the worker, so that it can't receive the write as an ordinary change.
        os.kill(worker, signal.SIGSTOP)
        try:
            end()
            site.node.bring_up()
            site.node.client.set("price", price)
        finally:
            os.kill(worker, signal.SIGCONT)
        seen = site.each(1, lambda page, price=price: page["price"] == price)
        assert list(seen) == [worker]
    site.each(1, lambda page: "missed" in page["heard"])


@pytest.mark.full
def test_wsgi_worker_started_before_node_receives_signals_for_all_entries(site: Site) -> None:
    site.node.stop()
    site.serve("")
    site.page()
    site.server.wait_for("node_missing")
    site.node.bring_up()
    site.each(1, lambda page: "price" in page["heard"] and page["price"] == 100)


@pytest.mark.full
def test_wsgi_worker_receives_signals_for_existing_keys_even_if_its_startup_wait_times_out(
    site: Site,
) -> None:
    site.serve("", START_TIMEOUT="0")
    site.each(1, lambda page: page["heard"] == ["price"])


@pytest.mark.full
def test_recycled_wsgi_worker_does_not_serve_stale_value_cached_by_master(site: Site) -> None:
    site.serve("--preload --max-requests 1", READ_AT_IMPORT="1")
    pids = set()
    for price in 80, 60, 40:
        site.node.client.set("price", price)
        page = site.page()
        assert page["price"] == price
        pids.add(page["pid"])
    assert len(pids) == 3


@pytest.mark.full
def test_write_during_wsgi_worker_exit_logs_no_error(site: Site) -> None:
    site.serve("", WRITE_AT_EXIT="1")
    site.page()
    site.server.stop()
    assert site.node.client.read("last").status == 200
    assert "job_failed" not in site.server.text


@pytest.mark.full
def test_gunicorn_hook_starts_signals_before_first_request(site: Site, tmp_path: Path) -> None:
    hook = "def post_worker_init(worker): gossip.start_signals(); worker.log.info('hooked')"
    (tmp_path / "gunicorn.conf.py").write_text(f"import gossip\n{hook}\n")
    site.serve("--preload")
    site.server.wait_for("hooked")
    site.node.client.set("early", 1)
    assert site.each(1, lambda page: page["heard"] == ["early"] and page["senders"] == 1)


@pytest.mark.full
def test_wsgi_application_wrapped_in_embed_receives_each_signal_once(site: Site) -> None:
    site.serve("", "wsgi:wrapped")
    site.page()
    site.reprice(80, 1)
    site.client.get("/send")
    (page,) = site.each(1, lambda page: "message hello" in page["heard"]).values()
    assert (page["heard"], page["senders"]) == (["price", "message hello"], 1)


@pytest.mark.full
def test_wsgi_site_without_receivers_does_not_look_for_node(site: Site) -> None:
    site.node.stop()
    site.serve("", NO_RECEIVERS="1")
    assert site.client.get("/missing").status == 404
    site.server.stop()
    assert "node_missing" not in site.server.text


CELERY_WORKER = """
import sys, time, types, django
from django.dispatch import Signal

# Celery's signals have the same interface as Django's.
celery = sys.modules["celery.signals"] = types.SimpleNamespace(task_prerun=Signal())
django.setup()
from gossip import services
from tests.support.sites.wsgi_site.shop import heard

for _ in range(2):
    celery.task_prerun.send(None, task_id="1")
services.set("price", 80)
services.set("last", 1)
while "last" not in heard:
    time.sleep(0.01)
print(heard)
"""


@pytest.mark.slow
def test_celery_worker_receives_each_signal_once_after_first_task(tmp_path: Path) -> None:
    with NodeProcess(free_port(), tmp_path) as node:
        env = checkout_environment(
            DJANGO_SETTINGS_MODULE=SETTINGS, GOSSIP_DATA_DIR=str(node.data_dir)
        )
        assert run_python("-c", CELERY_WORKER, env=env).stdout == "['price', 'last']\n"


@pytest.mark.slow
def test_site_worker_without_web_runs_jobs_and_receivers(site: Site) -> None:
    site.node.stop()
    site.run(["-m", "django", "rungossip", "--no-web"], "the job heard price", JOB_WRITES="1")


def test_wsgi_request_does_not_start_django_signal_thread_while_tests_run(client) -> None:
    def receiver(**_): ...

    entry_changed.connect(receiver)
    try:
        client.get("/missing")
    finally:
        entry_changed.disconnect(receiver)
    assert wsgi._senders == {}


def test_is_wsgi_distinguishes_wsgi_from_asgi_applications() -> None:
    async def asgi(scope, receive, send): ...

    def optional(environ, start_response, extra=None, *, more=None): ...

    pages, sockets = WSGIHandler(), ASGIHandler()
    for application in pages, StaticFilesHandler(pages), optional, partial(lambda a, b, c: [], 1):
        assert wsgi.is_wsgi(application), application
    for application in (
        *(sockets, ASGIStaticFilesHandler(sockets), ProtocolTypeRouter({}), asgi),
        lambda scope, receive, send: asgi(dict(scope), receive, send),
        lambda *arguments: asgi(*arguments[:3]),
    ):
        assert not wsgi.is_wsgi(application), application


def test_is_wsgi_ignores_annotations_that_are_imported_only_for_type_checking() -> None:
    class Pages:
        def __call__(self, environ: WSGIEnvironment, start_response): ...

    class Sockets:
        async def __call__(self, scope: Scope, receive, send): ...

    assert wsgi.is_wsgi(Pages())
    assert not wsgi.is_wsgi(Sockets())
