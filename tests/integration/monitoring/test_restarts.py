"""Tests what Prometheus sees when real processes crash, restart or are replaced."""

import sys

import httpx2
import pytest

from tests.support.docs.manual import code_blocks, text_of
from tests.support.docs.manual_shell import ManualShell
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.full

CRASHES, STARTED = "gossip_recent_crashes", "gossip_server_start_timestamp_seconds"


def metrics(node, prefix):
    text = httpx2.get(
        f"http://localhost:{node.port}/metrics", trust_env=False, timeout=DEADLINE
    ).text
    lines = (line.rsplit(" ", 1) for line in text.splitlines() if line.startswith(prefix))
    return {series: float(value) for series, value in lines}


def test_single_process_counts_crash_but_not_clean_restart(tmp_path):
    with NodeProcess(free_port(), tmp_path / "node") as node:
        for end, crashes in (node.stop, 0), (node.kill, 1):
            # The write commits the record of this start too.
            node.client.set("k", crashes)
            end()
            node.bring_up()
            assert metrics(node, CRASHES) == {CRASHES: crashes}
        assert metrics(node, STARTED)


def test_metrics_show_crashes_of_daphne_and_worker(tmp_path):
    with ScaledNode(tmp_path / "node", web=2, workers=1) as node:
        web, other = node.web
        [(series, started)] = metrics(web, STARTED).items()
        assert series not in metrics(other, STARTED)
        web.kill()
        web.bring_up()
        assert metrics(web, STARTED)[series] > started

        web.client.set("k", 1)
        node.workers[0].kill()
        node.workers[0].start()
        eventually(lambda: metrics(web, CRASHES) == {CRASHES: 1})


def test_documented_commands_forget_replaced_container(tmp_path):
    blocks = code_blocks(text_of("docs/operating/containers.md"), "shell")
    (recipe,) = (block for block in blocks if "gossipnode forget" in block)
    absent = 'gossip_members{status="absent"}'
    cluster = Cluster(tmp_path, 2, settings={"GOSSIP_CLEANUP_TIMEOUT": "5000"})
    with cluster as (permanent, old), ManualShell(tmp_path) as shell:
        shell.install("gossipnode", [sys.executable, "-m", "gossipnode"])
        shell.execute(f"export GOSSIP_URL=http://localhost:{permanent.port}")
        old.stop()
        eventually(lambda: metrics(permanent, absent) == {absent: 1})
        # The second time, there is nothing to forget.
        for line in recipe.splitlines() * 2:
            assert shell.execute(line).returncode == 0
        assert metrics(permanent, absent) == {absent: 0}
