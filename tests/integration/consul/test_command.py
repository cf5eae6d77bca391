"""Runs the real `consul` command-line tool against a node."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.child_process import run_command
from tests.support.clients.consul_programs import environment, running
from tests.support.nodes.node_process import NodeProcess
from tests.support.system import program
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.full]

Consul = Callable[..., str]


@pytest.fixture
def consul(real: NodeProcess, tmp_path: Path) -> Consul:
    def run(*arguments: str, given: str = "", fails: bool = False) -> str:
        env = environment(tmp_path) | {"CONSUL_HTTP_ADDR": f"127.0.0.1:{real.port}"}
        command = [program("consul"), *arguments]
        done = run_command(command, cwd=tmp_path, env=env, input=given, status=None)
        assert (done.returncode != 0) == fails, done
        return done.stderr if fails else done.stdout

    return run


def test_consul_kv_get_put_and_delete_work(consul: Consul, real: NodeProcess) -> None:
    consul("kv", "put", "app/name", "Zürich")
    version = real.client.set("app/limit", {"rate": 10})
    assert real.client.read("app/name").json["data"] == "Zürich"
    assert consul("kv", "get", "-recurse", "app/") == 'app/limit:{"rate":10}\napp/name:Zürich\n'
    assert consul("kv", "get", "-keys", "app") == "app/\n"
    consul("kv", "put", "-cas", f"-modify-index={version - 1}", "app/limit", "1", fails=True)
    consul("kv", "put", "-cas", f"-modify-index={version}", "app/limit", "2")
    assert consul("kv", "get", "app/limit") == "2\n"
    consul("kv", "delete", "app/name")
    assert "No key exists" in consul("kv", "get", "app/name", fails=True)
    consul("kv", "delete", "-recurse", "app/")
    assert real.client.data("app/") == {}


def test_consul_kv_export_can_be_imported(consul: Consul, real: NodeProcess) -> None:
    data = {"saved/": "", "saved/a b": "ü\n", **{f"saved/{n}": "x" * 900 for n in range(40)}}
    for key, value in data.items():
        real.client.set(key, value)
    exported = consul("kv", "export", "saved/")
    consul("kv", "delete", "-recurse", "saved/")
    assert real.client.data("saved/") == {}
    consul("kv", "import", "-", given=exported)
    assert real.client.data("saved/") == data


def test_consul_catalog_and_members_commands_list_service_and_node(consul: Consul) -> None:
    assert consul("catalog", "services", "-tags").split() == ["shop", "v1"]
    assert "one" in consul("catalog", "nodes", "-service=shop").split()
    assert {"one", "alive"} <= set(consul("members").split())


@pytest.mark.parametrize("what", [("key", "-key=seen/k"), ("keyprefix", "-prefix=seen/")])
def test_consul_watch_reports_each_change(
    real: NodeProcess, tmp_path: Path, what: tuple[str, str]
) -> None:
    command = ["consul", "watch", f"-http-addr=127.0.0.1:{real.port}", f"-type={what[0]}", what[1]]
    with running(tmp_path, [*command, "cat"]) as watch:
        for number in range(12):
            shown = f'"ModifyIndex":{real.client.set("seen/k", number)}'
            eventually(lambda shown=shown: shown in watch.text)
        real.client.delete("seen/k")
        eventually(lambda: not json.loads(watch.text.splitlines()[-1]))


@pytest.mark.parametrize("holders", ["1", "2"])
def test_consul_lock_fails_without_running_command(
    consul: Consul, real: NodeProcess, tmp_path: Path, holders: str
) -> None:
    said = consul("lock", "-n", holders, "locks/job", "touch ran", fails=True)
    assert "does not support sessions and locks" in said
    assert not (tmp_path / "ran").exists()
    assert real.client.data("locks/") == {}
