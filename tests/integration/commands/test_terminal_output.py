"""What a real node prints on a terminal, and the `ready` event that it logs everywhere else."""

import re
import signal
from contextlib import ExitStack
from itertools import chain
from subprocess import PIPE
from threading import Timer

import pytest

from gossip import __version__
from tests.support.child_process import running_process
from tests.support.clients.terminal import OnTerminal
from tests.support.docs.manual import Command, console_blocks
from tests.support.network.ports import free_port, free_ports
from tests.support.nodes.node_process import Launch, NodeProcess


def on_terminal(node):
    return OnTerminal(node.command(), env=node.environment())


def without_times_and_version(text):
    return re.sub(r"(?m)^\d\d:\d\d:\d\d |(?<=gossipnode )\d\S+", "", text)


def test_readme_shows_what_make_run_prints(tmp_path):
    ports = dict(zip(("3001", "3002"), map(str, free_ports(2)), strict=True))
    quick_start = chain(*console_blocks("README.md", "Quick start"))
    starts = [command for command in quick_start if command.starts_a_node]
    assert len(starts) == 2
    with ExitStack() as stack:
        for start in starts:
            text, shown = (re.sub(r"\b300[12]\b", lambda it: ports[it[0]], each) for each in start)
            command = Command(text, without_times_and_version(shown))
            port = command.variables.get("PORT", ports["3001"])
            node = NodeProcess(int(port), tmp_path / "data" / port, settings=command.variables)
            terminal = stack.enter_context(on_terminal(node))
            terminal.wait_for("Ready.")
            # On a busy machine, a new node may report that it is still catching up.
            printed = re.sub(r"(?m)^.*\[health: .*\n|^.* Resolved: .*\n", "", terminal.text)
            assert command.shows(without_times_and_version(printed)), terminal.text


@pytest.mark.parametrize("launch", Launch)
def test_terminal_shows_startup_lines_under_every_server(tmp_path, launch):
    node = NodeProcess(free_port(), tmp_path / "node", launch=launch)
    with on_terminal(node) as terminal:
        terminal.wait_for("Ready. This node started a cluster")
        terminal.stop(signal.SIGINT, timeout=60)
    assert f"Starting gossipnode {__version__}." in terminal.text
    assert f"Data directory: {node.data_dir}\n" in terminal.text
    assert re.findall(r"Status page: http://[\w.]+:(\d+)/\n", terminal.text) == [str(node.port)]
    assert "INFO    Stopped.\n" in terminal.text
    assert "event=" not in terminal.text


def test_missing_bootstrap_peer_is_one_warning_until_node_is_ready(tmp_path):
    first, second = (NodeProcess(port, tmp_path / str(port)) for port in free_ports(2))
    second.settings = {"GOSSIP_BOOTSTRAP_PEERS": first.url, "GOSSIP_FOUND_AFTER": "600000"}
    with on_terminal(second) as terminal:
        terminal.wait_for("[health: provisional]")
        [warning] = terminal.warnings
        assert first.url in warning
        assert "Ready." not in terminal.text
        assert "Resolved" not in terminal.text
        with first:
            terminal.wait_for("Ready. This node joined a cluster with 1 other member.")


@pytest.mark.parametrize("launch", [Launch.RUNGOSSIP, Launch.DAPHNE])
def test_pipe_receives_only_logfmt_with_ready_event(tmp_path, launch):
    node = NodeProcess(free_port(), tmp_path / "node", launch=launch)
    with running_process(node.command(), env=node.environment(), stderr=PIPE) as process:
        lines, deadline = [], Timer(60, process.kill)
        deadline.start()
        try:
            for line in process.stderr:
                lines.append(line)
                if "event=ready" in line:
                    assert node.client.is_ready()
                    process.terminate()
        finally:
            deadline.cancel()
    assert all(re.match(r"timestamp=\S+Z level=\w+ event=", line) for line in lines), lines
    [ready] = [line for line in lines if "event=ready" in line]
    assert f" level=info event=ready version={__version__} " in ready
