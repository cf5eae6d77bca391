"""A site's tags survive when its server recycles all processes at once."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.child_process import run_python
from tests.support.network.ports import free_port
from tests.support.sites import example_site
from tests.support.sites.example_site import Instance, Server
from tests.support.sites.python_process import shell
from tests.support.sites.temporary_projects import append_to_files
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

ENDING = '''
import gc, os, pathlib, threading, time

def end_like_the_last_request():
    """Do what a server does after its most requests, once the test names this process."""
    pathlib.Path({directory!r}, f"{{os.getpid()}}.runs").touch()
    while not pathlib.Path({directory!r}, f"{{os.getpid()}}.end").exists():
        time.sleep(0.01)
    for each in gc.get_objects():
        if type(each).__name__ == "ASGIWorker":
            each.alive = False
        elif type(each).__module__ == "uvicorn.server" and type(each).__name__ == "Server":
            each.should_exit = True

threading.Thread(target=end_like_the_last_request, daemon=True).start()
'''


@pytest.fixture(params=[Server.GUNICORN, Server.UVICORN], ids=lambda server: server.name)
def instance(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Instance]:
    shop = example_site.copy(tmp_path / "site")
    append_to_files(shop, {"shop/asgi.py": ENDING.format(directory=str(tmp_path))})
    made = Instance(free_port(), shop, request.param)
    run_python("manage.py", "migrate", cwd=shop, env=made.environment())
    try:
        made.bring_up()
        yield made
    finally:
        if made.is_running:
            made.stop(30)


def workers(directory: Path) -> set[int]:
    """Return the IDs of the live server processes that have created a `<pid>.runs` file."""
    running = set()
    for file in directory.glob("*.runs"):
        with suppress(ProcessLookupError):
            os.kill(int(file.stem), 0)
            running.add(int(file.stem))
    return running


def test_node_tags_survive_when_server_replaces_all_its_processes_at_once(
    instance: Instance, tmp_path: Path
) -> None:
    with shell(instance, "shop.settings") as run:
        eventually(lambda: run("services.tag('role', 'shop')") is None)
        for _ in range(2):
            former = eventually(lambda: len(found := workers(tmp_path)) == 2 and found)
            for pid in former:
                (tmp_path / f"{pid}.end").touch()
            eventually(lambda former=former: not former & workers(tmp_path))
            eventually(lambda: run("connect() and services.tags()") == {"role": "shop"})
