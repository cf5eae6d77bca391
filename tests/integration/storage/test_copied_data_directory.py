"""Tests nodes that start on another node's data directory or database, or are renamed."""

import sys
from pathlib import Path

import pytest

from tests.support.child_process import BackgroundProcess
from tests.support.clients.raw_sockets import listens
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.postgres import Postgres
from tests.support.sites.temporary_projects import SITE, Project
from tests.support.waiting import eventually


def members(node: NodeProcess) -> list[str]:
    return [peer["nodeId"] for peer in node.client.get("/gossip/peers").json["peers"][1:]]


@pytest.mark.parametrize("changed", [{"GOSSIP_CLUSTER": "staging"}, {"NODE_ID": "copy"}, {}])
def test_changing_cluster_name_or_node_id_keeps_data_but_forgets_members(
    tmp_path: Path, changed: dict[str, str]
) -> None:
    with NodeProcess(free_port(), tmp_path / "first") as first:
        # The restarted node gets a new port, so the first node can't reconnect to it. Any
        # connection must come from the restarted node's stored member list.
        joins = {"GOSSIP_BOOTSTRAP_PEERS": first.url}
        with NodeProcess(free_port(), tmp_path / "second", settings=joins) as second:
            second.client.set("k", 1)
            eventually(lambda: members(second))
            assert second.stop() == 0
        with NodeProcess(free_port(), second.data_dir, settings=changed) as copy:
            # No need to wait here, because a node becomes ready only after its first connection
            # attempts have finished.
            assert copy.client.data() == {"k": 1}
            assert bool(members(copy)) == (not changed)
            assert ("members_forgotten" in copy.tail()) == bool(changed)


@pytest.mark.full
@pytest.mark.parametrize("server", ["django rungossip", "uvicorn shop.asgi:application"])
def test_node_reports_database_taken_by_other_node_and_stops_using_it(
    tmp_path: Path, postgres_server: Postgres, server: str
) -> None:
    url = postgres_server.url(postgres_server.new_database())
    database = f"""
from gossip.conf.databases import postgres, settings_of
DATABASES["gossip"] = settings_of(postgres().parse({url!r}), BASE_DIR)
GOSSIP = {{"GOSSIP_API_TOKENS": "a-token-of-this-test"}}
"""
    loser, winner = (Project(tmp_path / name, SITE | {"settings.py": database}) for name in "ab")
    assert loser.python("-m", "django", "migrate", "--database", "gossip")[0] == 0
    port = ["--port", str(loser.port)] * ("uvicorn" in server)
    write = "POST", "/gossip/data", b'{"key": "k", "value": 1}'
    loser.client.token = winner.client.token = "a-token-of-this-test"
    command = [sys.executable, "-m", *server.split(), *port]
    with BackgroundProcess(command, env=loser.environment()) as process:
        eventually(loser.client.is_ready)
        with winner:
            assert loser.client.request(*write).status == 503
            for path in "/readyz", "/gossip/health":
                eventually(
                    lambda path=path: b"a database of its own" in loser.client.get(path).body
                )
                answer = loser.client.get(path)
                assert answer.status == 503
                assert b"a restart takes" in answer.body
            # Check for three seconds that the node stays stopped. A node in a site normally tries
            # to restart after one second, which would take the database back.
            with pytest.raises(AssertionError):
                eventually(loser.client.is_ready, within=3)
            assert winner.client.request(*write).status == 201
            assert loser.client.get("/healthz").status == 200
        assert process.text.count("a database of its own") >= 1
        assert process.stop() in {0, -15}


OTHER_KIND = """
from django.db.backends.sqlite3 import base
class DatabaseWrapper(base.DatabaseWrapper):
    vendor = "mysql"
"""


@pytest.mark.parametrize("alias", ["gossip", "default"])
def test_mysql_is_rejected_only_for_gossip_database_alias(tmp_path: Path, alias: str) -> None:
    settings = f"DATABASES[{alias!r}] = {{'ENGINE': 'shop.other', 'NAME': BASE_DIR / 'other.db'}}"
    project = Project(tmp_path, {"settings.py": settings, "other/base.py": OTHER_KIND})
    commands = ["check", f"migrate --skip-checks --database {alias}"]
    for command in commands + ["rungossip --skip-checks"] * (alias == "gossip"):
        code, output = project.python("-m", "django", *command.split())
        refused = "DATABASES['gossip'] is mysql, but a node needs SQLite or PostgreSQL" in output
        assert code == (alias == "gossip"), output
        assert refused == (code == 1), output
        assert "Traceback" not in output, output


@pytest.mark.full
def test_node_with_new_cluster_name_stays_unready_until_it_syncs_even_if_restarted(
    tmp_path: Path,
) -> None:
    def write_to_all() -> int:
        return first.client.request("POST", "/gossip/data", body).status

    body = b'{"key": "all", "value": 1, "copies": "all"}'
    with NodeProcess(free_port(), tmp_path / "first") as first:
        joins = {"GOSSIP_BOOTSTRAP_PEERS": first.url}
        with NodeProcess(free_port(), tmp_path / "second", settings=joins) as second:
            eventually(lambda: members(first))
            assert first.stop() == 0
            second.client.set("k", "new")
            second.pause()
            first.settings["GOSSIP_CLUSTER"] = "production"
            for _ in range(2):
                first.kill()
                first.start()
                eventually(lambda: listens(first.port))
                assert (write_to_all(), first.client.is_ready()) == (503, False)
            second.resume()
            first.wait_ready()
            assert (first.client.data(), write_to_all()) == ({"k": "new"}, 201)
