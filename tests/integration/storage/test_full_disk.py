"""A node on a full file system says so, and reports a recovery only once there is free space."""

import errno
import json
import os
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support import system
from tests.support.child_process import run_command
from tests.support.clients.admin_browser import SUPERUSER, Browser
from tests.support.network.ports import free_port
from tests.support.nodes.earlier_releases import checkout
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.postgres import Postgres
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

REFUSED = "The write was refused (journal): "


@pytest.fixture
def disk() -> Iterator[Path]:
    """An empty file system of 24 MB."""
    system.needs("root", os.geteuid() == 0)
    # Don't use pytest's temporary directory, which PostgreSQL's user may be unable to read.
    with tempfile.TemporaryDirectory(prefix="gossip-disk-") as directory:
        run_command(["mount", "-t", "tmpfs", "-o", "size=24m", "none", directory])
        try:
            yield Path(directory)
        finally:
            run_command(["umount", "--lazy", directory])


@pytest.fixture
def on_sqlite(disk: Path, tmp_path: Path) -> NodeProcess:
    node = NodeProcess(free_port(), disk / "data")
    node.output = tmp_path / "node.log"
    return node


@pytest.fixture
def on_postgres(disk: Path, tmp_path: Path, postgres_server: Postgres) -> Iterator[NodeProcess]:
    tables, server = disk / "tables", postgres_server
    tables.mkdir()
    os.chown(tables, server.log.parent.stat().st_uid, -1)
    server.execute(f"CREATE TABLESPACE small LOCATION '{tables}'")
    name = server.new_database("TABLESPACE small")
    try:
        node = NodeProcess(
            free_port(), tmp_path / "data", settings={"DATABASE_URL": server.url(name)}
        )
        command = [node.python, "manage.py", "migrate"]
        run_command(command, cwd=node.cwd, env=node.environment())
        yield node
    finally:
        server.execute(f"DROP DATABASE {name} WITH (FORCE)")
        server.execute("DROP TABLESPACE small")


def fill(disk: Path) -> Path:
    """Create a file that takes up all free space, and return it."""
    filler, usage = disk / "filler", os.statvfs(disk)
    try:
        filler.write_bytes(bytes(usage.f_bavail * usage.f_frsize))
    except OSError as error:
        # The database may have used some of the space in the meantime.
        if error.errno != errno.ENOSPC:
            raise
    return filler


def write_until_refused(node: NodeProcess) -> str:
    """Write values that can't be compressed, and return the message of the first rejection."""
    for number in range(100):
        answer = node.client.post(f"large-{number}", os.urandom(50_000).hex())
        if answer.status == 503:
            return answer.json["message"]
    raise AssertionError("Every write succeeded.")


def events(node: NodeProcess) -> list[str]:
    return [line for line in node.output.read_text().splitlines() if "event=journal_" in line]


@pytest.mark.parametrize(
    ("database", "errors"),
    [
        ("on_sqlite", ("database or disk is full", "disk I/O error")),
        ("on_postgres", ("could not extend file",)),
    ],
)
def test_full_disk_is_reported_until_space_is_freed(
    request: pytest.FixtureRequest, disk: Path, database: str, errors: tuple[str, ...]
) -> None:
    node = request.getfixturevalue(database)
    with node:
        node.client.set("small", 0)
        filler = fill(disk)
        error = write_until_refused(node).removeprefix(REFUSED)
        assert error.startswith("The disk is full. ")
        assert error.partition(" The database reported: ")[2].startswith(errors)
        assert node.client.get("/readyz").status == 503
        assert node.client.get("/readyz").json["reasons"] == [f"journal: {error}"]

        # Leave enough space for small transactions, whose success must not count as a recovery.
        os.truncate(filler, filler.stat().st_size - 300_000)
        for value in range(3):
            eventually(lambda value=value: node.client.post("small", value).status < 300)
        assert node.client.get("/readyz").status != 200
        [reason] = node.client.health()["reasons"]
        assert reason.startswith("journal: The disk is full. Free some space on ")
        eventually(lambda: events(node))
        [failing] = events(node)
        assert 'detail="The disk is full. Free some space on ' in failing

        filler.unlink()
        eventually(node.client.is_ready)
        eventually(lambda: len(events(node)) == 2)
        assert "event=journal_recovered" in events(node)[1]
        node.client.set("after", os.urandom(50_000).hex())


def test_start_on_full_disk_says_that_disk_is_full(disk: Path, on_sqlite: NodeProcess) -> None:
    on_sqlite.bring_up()
    on_sqlite.stop()
    fill(disk)
    code, errors = on_sqlite.fail_to_start()
    assert code == 1, errors
    assert "The disk is full" in errors.splitlines()[-1], errors


@pytest.mark.parametrize("database", ["on_sqlite", "on_postgres"])
def test_upgrade_needs_only_one_free_megabyte(
    request: pytest.FixtureRequest, disk: Path, tmp_path: Path, database: str
) -> None:
    # Release 0.11.0 is the last one that stores rows without a checksum.
    node, old = request.getfixturevalue(database), checkout(tmp_path / "old", "0.11.0")

    def manage(*words: str, **options) -> None:
        run_command([node.python, "manage.py", *words], env=node.environment(), **options)

    if database == "on_postgres":
        manage("migrate", "gossip", "0008")
    # A rewrite of these 2 MB wouldn't fit, but PostgreSQL can still sort them in memory.
    values = {f"key/{number}": os.urandom(500).hex() for number in range(2_000)}
    manage("gossip", "import", "-", cwd=old, input=json.dumps(values))
    if database == "on_postgres":
        # Flush pending writes, which would otherwise use up the free space.
        request.getfixturevalue("postgres_server").execute("CHECKPOINT")
    filler = fill(disk)
    os.truncate(filler, filler.stat().st_size - 1_000_000)

    if database == "on_postgres":
        manage("migrate")
    with node:
        values["key/0"] = values["new"] = "after"
        node.client.set("key/0", "after")
        node.client.set("new", "after")
        assert node.client.data() == values


def test_login_on_full_disk_explains_failure_and_works_once_space_is_free(on_sqlite, disk):
    on_sqlite.settings |= SUPERUSER
    with on_sqlite as node, closing(Browser(node)) as browser:
        filler = fill(disk)
        refused = browser.log_in()
        assert refused.status_code == 503
        assert "disk is full" in refused.text
        filler.unlink()
        assert "Log out" in browser.log_in().text
