"""Follows the procedures of docs/operating/maintenance.md on real nodes, and checks the results."""

import json
import re
import shlex
import sys
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from itertools import count
from pathlib import Path
from subprocess import CompletedProcess
from threading import Event

import pytest

from tests.support.child_process import ROOT, run_python
from tests.support.docs.manual import Command, code_blocks, commands, text_of
from tests.support.docs.manual_shell import ManualShell
from tests.support.network.ports import free_port, free_ports
from tests.support.nodes.cluster import Cluster, with_key
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.prometheus import Prometheus, configured
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

PAGE = "docs/operating/maintenance.md"
COMMANDS = commands(PAGE)
MAINTENANCE, MOVE, COMPARISON = COMMANDS[:5], COMMANDS[5:-1], COMMANDS[-1]
TOKEN = "a-token-that-can-read-all-keys"


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[ManualShell]:
    """A shell that has the `gossipnode` command and the page's script."""
    (tmp_path / "docs").symlink_to(ROOT / "docs")
    with ManualShell(tmp_path) as shell:
        shell.install("gossipnode", [sys.executable, "-m", "gossipnode"])
        shell.replacements = {".venv/bin/python": shlex.quote(sys.executable)}
        yield shell


def machine(root: Path, port: int, settings: Mapping[str, str]) -> NodeProcess:
    """Return a node whose machine has `root` as its root directory."""
    for directory in ("etc/gossipnode", "var/lib", "root"):
        (root / directory).mkdir(parents=True)
    return NodeProcess(port, root / "var/lib/gossipnode", settings=settings)


def root_of(node: NodeProcess) -> Path:
    return node.data_dir.parents[2]


def safe_cluster(directory: Path, size: int, **settings: str) -> Cluster:
    """Return nodes with the settings of docs/operating/start.md, each on its own machine."""
    urls = {port: f"ws://localhost:{port}/ws" for port in free_ports(size)}
    settings |= {
        "GOSSIP_BOOTSTRAP_PEERS": ",".join(urls.values()),
        "GOSSIP_HTTP_ACCESS": "api",
    }
    key = Path(with_key(directory)["GOSSIP_CLUSTER_KEYS_FILE"]).read_text()
    nodes = []
    for number, (port, url) in enumerate(urls.items(), start=1):
        own = {"GOSSIP_NODE_NAME": f"node{number}", "GOSSIP_PUBLIC_URL": url}
        node = machine(directory / f"node{number}", port, settings | own)
        (file := root_of(node) / "etc/gossipnode/cluster.keys").touch(0o600)
        file.write_text(key)
        node.settings["GOSSIP_CLUSTER_KEYS_FILE"] = str(file)
        nodes.append(node)
    return Cluster.of(nodes)


def run_on(shell: ManualShell, node: NodeProcess, *typed: Command) -> None:
    """Run commands as if on this node's machine. The test takes the place of systemd."""
    shell.ports = {"3001": node.port}
    shell.execute("export GOSSIP_URL=http://localhost:3001")
    for command in typed:
        if command.text in {"systemctl enable --now gossipnode", "make install"}:
            node.bring_up()
        elif command.text == "systemctl disable gossipnode":
            continue
        elif command.text in {"systemctl disable --now gossipnode", "systemctl stop 'gossipnode*'"}:
            assert node.stop() == 0
        else:
            assert "systemctl" not in command.text
            # Move every absolute path into the machine's directory.
            text = command.text.replace(" /", f" {shlex.quote(str(root_of(node)))}/")
            shell.run(command._replace(text=text), within=30 if "health" in text else 0)


def discovering_prometheus(*nodes: NodeProcess) -> AbstractContextManager[Prometheus]:
    """Run a Prometheus server that fetches its list of targets from these nodes."""
    urls = [f"http://localhost:{node.port}/gossip/peers?format=prometheus" for node in nodes]
    sources = [{"url": url, "refresh_interval": "1s"} for url in urls]
    configuration = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yml"],
        "scrape_configs": [{"job_name": "gossipnode", "http_sd_configs": sources}],
    }
    # Prometheus expects YAML, and JSON is valid YAML.
    return configured(json.dumps(configuration))


def members(node: NodeProcess, status: str) -> dict[str, str]:
    """Return the URL of each member that has this status, by node ID."""
    peers = node.client.get(f"/gossip/peers?status={status}").json["peers"]
    return {peer["nodeId"]: peer["gossipEndpoint"] for peer in peers}


def test_node_leaves_without_alerts_and_catches_up(shell: ManualShell, tmp_path: Path) -> None:
    stop, check, forget, *start = MAINTENANCE
    with safe_cluster(tmp_path, 3, GOSSIP_CLEANUP_TIMEOUT="15000") as cluster:
        first, second, third = cluster
        node_id = third.client.node_id()
        third.client.set("deleted", 1)
        cluster.wait_equal()
        with discovering_prometheus(first) as usual, discovering_prometheus(first, third) as other:
            eventually(lambda: len(usual.query("up == 1")) == len(other.query("up == 1")) == 3)
            run_on(shell, third, stop)
            run_on(shell, first, check, forget)
            assert first.client.delete("deleted").status == 200
            assert first.client.request("PUT", "/gossip/data/new?copies=all", b"2").status == 201
            refused = first.client.request("PUT", "/gossip/data/new?copies=3", b"3")
            assert refused.json["reason"] == "copies"

            # A member that wasn't forgotten becomes absent when it leaves the member list.
            for peer in (first, second):
                eventually(lambda peer=peer: node_id not in members(peer, "all"))
                assert members(peer, "absent") == {}
                assert peer.client.health()["status"] == "healthy"
            eventually(lambda: len(usual.query("up")) == 2 and not usual.firing())
            eventually(lambda: set(other.firing()) == {"GossipNodeDown"})

            run_on(shell, third, *start)
            eventually(lambda: third.client.data() == {"new": 2})
            eventually(lambda: node_id in members(first, "active"))
            eventually(lambda: not other.firing())


def test_last_running_node_is_isolated_and_fires_trouble_alert(tmp_path: Path) -> None:
    with safe_cluster(tmp_path, 2) as (first, second), discovering_prometheus(first) as server:
        second.stop()
        eventually(lambda: set(server.firing()) == {"GossipTrouble"})
        health = first.client.health()
        assert health["status"] == "isolated"
        assert [reason.partition(":")[0] for reason in health["reasons"]] == ["bootstrap"]
        assert first.client.request("PUT", "/gossip/data/new?copies=all", b"1").status == 201


def test_moved_node_keeps_id_and_keys_at_new_address(
    shell: ManualShell, tmp_path: Path, database: dict[str, str]
) -> None:
    disable, stop, archive, rename, unpack, *start = MOVE
    cluster = safe_cluster(tmp_path, 3)
    first, second, old = cluster
    old.settings |= database
    if database:
        run_python("manage.py", "migrate", env=old.environment())
    with cluster:
        node_id = old.client.node_id()
        owned = f"@{node_id}/role"
        old.client.set(owned, "old")
        cluster.wait_equal()
        # Stop the peers during this write, so that only the node's own database has the key.
        first.stop()
        second.stop()
        old.client.set("unreplicated", 1)
        run_on(shell, old, disable, stop, archive, rename)
        assert not old.data_dir.exists()
        first.bring_up()
        second.bring_up()

        new = machine(tmp_path / "new", free_port(), {})
        shell.callback(new.kill)
        (copied,) = (root_of(old) / "root").iterdir()
        copied.rename(root_of(new) / "root" / copied.name)
        run_on(shell, new, unpack)
        new.settings = {
            name: value.replace(old.url, new.url).replace(str(root_of(old)), str(root_of(new)))
            for name, value in old.settings.items()
        }
        run_on(shell, new, *start)

        assert new.client.node_id() == node_id
        assert new.client.data() == {owned: "old", "unreplicated": 1}
        new.client.set(owned, "new")
        moved = Cluster.of([first, second, new])
        moved.wait_whole()
        moved.wait_equal()
        urls = {node.client.node_id(): node.url for node in moved}
        for node in moved:
            assert members(node, "all") == urls
            assert members(node, "absent") == {}
            assert node.client.health()["status"] == "healthy"


def compare(shell: ManualShell, first: int, second: int) -> CompletedProcess[str]:
    """Run the page's comparison on the nodes that have these ports."""
    shell.ports = {"3001": first, "3002": second}
    return shell.execute(COMPARISON.text, errors=True)


def assert_not_compared(done: CompletedProcess[str], port: int, reason: str) -> None:
    assert done.returncode == 1
    assert re.fullmatch(f"Can't compare http://localhost:{port}: .*{reason}.*\n", done.stdout)


@contextmanager
def continuous_writes(*nodes: NodeProcess) -> Iterator[None]:
    """During the block, keep overwriting one key and adding others on each of these nodes."""
    ended = Event()

    def write() -> None:
        for number in count():
            for node in nodes:
                node.client.set("busy", number)
                node.client.set(f"added/{node.port}/{number}", number)
            if ended.wait(0.05):
                return

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            ended.set()
        writing.result()


def test_comparison_prints_same_during_writes(shell: ManualShell, tmp_path: Path) -> None:
    with Cluster(tmp_path, 2) as (first, second):
        first.client.set("deleted", 1)
        second.client.delete("deleted")
        shell.ports = {"3001": first.port, "3002": second.port}
        with continuous_writes(first, second):
            shell.run(COMPARISON)


def test_comparison_lists_differences_until_nodes_connect(
    shell: ManualShell, tmp_path: Path
) -> None:
    first, second = (NodeProcess(port, tmp_path / str(port)) for port in free_ports(2))
    with first, second:
        # The nodes aren't connected, so each one misses the other's writes.
        second.client.set("config/limit", 10)
        first.client.set("config/limit", 20)
        done = compare(shell, first.port, second.port)
        (shown,) = code_blocks(text_of(PAGE), "text")
        assert (done.returncode, done.stdout) == (1, shell.localize(shown))

        first.client.set("deleted", 1)
        second.client.delete("deleted")
        second.client.set("only-second", 1)
        with continuous_writes(second):
            eventually(lambda: second.client.data("busy"))
            done = compare(shell, first.port, second.port)
        assert done.returncode == 1
        for key in ("busy", "deleted", "only-second"):
            assert f"http://localhost:{first.port} is missing a write to {key}\n" in done.stdout

        second.stop()
        second.settings["GOSSIP_BOOTSTRAP_PEERS"] = first.url
        second.bring_up()
        Cluster.of([first, second]).wait_equal()
        done = compare(shell, first.port, second.port)
        assert (done.returncode, done.stdout) == (0, "same\n")


def test_comparison_fails_if_one_or_both_nodes_are_unreachable(
    shell: ManualShell, tmp_path: Path
) -> None:
    with Cluster(tmp_path, 2) as (first, second):
        second.stop()
        assert_not_compared(compare(shell, first.port, second.port), second.port, "cannot reach")
        first.stop()
        assert_not_compared(compare(shell, first.port, second.port), first.port, "cannot reach")


def test_comparison_needs_accepted_token(shell: ManualShell, tmp_path: Path) -> None:
    settings = {"GOSSIP_READ_ACCESS": "token", "GOSSIP_READ_TOKENS": TOKEN}
    first, second = (
        NodeProcess(port, tmp_path / str(port), settings=settings) for port in free_ports(2)
    )
    with first, second:
        shell.execute("export GOSSIP_TOKEN=a-token-that-no-node-accepts")
        assert_not_compared(compare(shell, first.port, second.port), first.port, "token")
        shell.execute(f"export GOSSIP_TOKEN={TOKEN}")
        assert compare(shell, first.port, second.port).stdout == "same\n"


def test_comparison_fails_if_node_has_not_caught_up(shell: ManualShell, tmp_path: Path) -> None:
    # The waiting node's only bootstrap peer never starts. Both nodes are empty, so comparing just
    # their keys would find no difference.
    waiting, _ = safe_cluster(tmp_path, 2)
    shell.callback(waiting.kill)
    waiting.start()
    with NodeProcess(free_port(), tmp_path / "ready") as ready:
        eventually(lambda: "event=listening" in waiting.tail())
        done = compare(shell, ready.port, waiting.port)
    assert_not_compared(done, waiting.port, "caught up")
