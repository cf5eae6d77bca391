"""The database of a running node is deleted or replaced."""

import os
import shutil
import signal
import sqlite3
import sys
from contextlib import closing

import pytest

from gossip.stores.location import SQLITE_FILE
from tests.support.clients.cli_process import Script
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode, Worker
from tests.support.nodes.node_process import Launch, NodeProcess, migrated, started
from tests.support.sites.temporary_projects import Project
from tests.support.waiting import eventually

SITE = {
    "asgi.py": """
import gossip
from django.core.asgi import get_asgi_application
application = gossip.embed(get_asgi_application())
""",
    # When the process receives SIGUSR1, it queries the node's database on a new connection.
    "models.py": """
import signal, threading
from django.db import DatabaseError, connections
from gossip.models import EntryRow

def query():
    try:
        result = f"query found {EntryRow.objects.count()} rows"
    except DatabaseError as error:
        result = f"query failed: {error}"
    connections.close_all()
    print(result, flush=True)

signal.signal(signal.SIGUSR1, lambda *_: threading.Thread(target=query).start())
""",
    "settings.py": "import logging; logging.basicConfig(level='INFO')",
}


def replace_file(data_dir):
    (data_dir / "new").write_bytes(migrated())
    (data_dir / "new").replace(data_dir / SQLITE_FILE)


def replace_directory(data_dir):
    shutil.rmtree(data_dir)
    data_dir.mkdir()
    replace_file(data_dir)


def assert_untouched(data_dir):
    if data_dir.exists():
        # Opening the database applies any write-ahead log next to it, which would reveal writes
        # that leaked from the old database.
        with closing(sqlite3.connect(data_dir / SQLITE_FILE)) as database:
            assert database.execute("SELECT * FROM gossip_entry").fetchall() == []
        assert (data_dir / SQLITE_FILE).read_bytes() == migrated()


def assert_refuses_and_exports(client, directory):
    for _ in range(3):
        answer = client.post("after", 2)
        assert answer.status == 503
        assert b"export FILE --url" in answer.body
    url = f"http://localhost:{client.port}"
    ended = Script(url, directory)("export", "saved.jsonl", "--url", url)
    assert ended.code == 0, ended.errors
    assert '"before"' in (directory / "saved.jsonl").read_text()


@pytest.mark.parametrize("lose", [shutil.rmtree, replace_file, replace_directory])
def test_idle_node_detects_lost_database_rejects_writes_and_allows_export(tmp_path, lose):
    with NodeProcess(free_port(), tmp_path / "node") as node:
        node.client.set("before", 1)
        lose(node.data_dir)
        eventually(lambda: b"deleted or replaced" in node.client.get("/gossip/health").body)
        assert_refuses_and_exports(node.client, tmp_path)
    assert_untouched(node.data_dir)


def test_data_is_recoverable_from_rescue_copy_after_database_file_is_replaced(tmp_path):
    node = NodeProcess(free_port(), tmp_path / "node")
    for key in ("before", "later"):
        with node:
            node.client.set(key, 1)
            replace_file(node.data_dir)
            node.stop()
    min(node.data_dir.glob(f"{SQLITE_FILE}.lost*")).replace(node.data_dir / SQLITE_FILE)
    with node:
        assert node.client.data() == {"before": 1}


def test_standby_with_redis_exits_instead_of_using_replaced_database(tmp_path):
    with ScaledNode(tmp_path / "node", web=1, workers=2) as node:
        [client], active = node.clients, node.active
        [standby] = set(node.workers) - {active}
        client.set("before", 1)
        replace_file(node.data_dir)
        assert_refuses_and_exports(client, tmp_path)
        active.stop()
        assert standby.wait_ended() == 1
        assert "deleted or replaced" in standby.tail()
        assert b"deleted or replaced" in client.read("unknown").body
    assert_untouched(node.data_dir)


@pytest.mark.parametrize("lose", [shutil.rmtree, replace_directory])
def test_export_through_daphne_works_after_worker_loses_data_directory(tmp_path, lose):
    web = NodeProcess(free_port(), tmp_path / "node", launch=Launch.DAPHNE)
    worker = Worker(web.port, tmp_path / "worker", settings={"GOSSIP_DATA_DIR": str(web.data_dir)})
    with started(worker):
        eventually(lambda: "event=node " in worker.tail())
        with web:
            web.client.set("before", 1)
            lose(web.data_dir)
            assert_refuses_and_exports(web.client, tmp_path)
            eventually(lambda: "event=data_dir_lost" in web.tail())
    assert_untouched(web.data_dir)


@pytest.mark.parametrize(
    ("arguments", "event"),
    [
        ("django rungossip --no-web", "standing_by"),
        ("daphne -p {port} shop.asgi:application", "forwarding"),
    ],
    ids=["standby", "site"],
)
def test_process_other_than_active_worker_refuses_to_open_replaced_database_file(
    tmp_path, arguments, event
):
    worker, other = Project(tmp_path, SITE), Project(tmp_path / "other", SITE)
    other.settings |= worker.environment()
    worker.command = lambda: [sys.executable, "-m", "django", "rungossip", "--no-web"]
    other.command = lambda: [sys.executable, "-m", *arguments.format(port=worker.port).split()]
    try:
        worker.start()
        eventually(lambda: "event=node " in worker.tail())
        other.start()
        eventually(lambda: f"event={event}" in other.tail())
        os.kill(other.pid, signal.SIGUSR1)
        eventually(lambda: "query found 0 rows" in other.tail())

        replace_file(worker.data_dir)
        os.kill(other.pid, signal.SIGUSR1)
        eventually(lambda: "query failed: the file was deleted or replaced" in other.tail())
    finally:
        other.kill()
        worker.kill()


def test_writes_resume_after_symlink_in_data_directory_path_is_restored(tmp_path):
    (tmp_path / "release").mkdir()
    (link := tmp_path / "current").symlink_to("release")
    with NodeProcess(free_port(), link / "node") as node:
        node.client.set("before", 1)
        link.unlink()
        assert node.client.post("during", 2).status == 503
        link.symlink_to("release")
        eventually(lambda: node.client.post("after", 3).status == 201)
        assert b"deleted or replaced" not in node.client.get("/gossip/health").body
        node.kill()
    with node:
        assert node.client.data() == {"before": 1, "after": 3}
    assert not list(node.data_dir.glob("*.lost*"))
