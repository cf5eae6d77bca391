"""The refusals of `make install` that follow its plan. No command really runs, except `check`."""

import sys
from pathlib import Path
from subprocess import CalledProcessError
from types import SimpleNamespace

import pytest

from gossip.conf.cluster_key import new_key, write_key
from gossip.core.peering.dial_failures import SAME_KEY
from gossipnode.installer import Refusal, install, readiness, systemd
from gossipnode.installer.places import KEYS, TOKENS
from tests.gossipnode.installer.fake_machine import FIRST, FakeMachine
from tests.support.child_process import ROOT, run_command, run_python

PLAN = FakeMachine().plan(**FIRST)
PROVISIONAL = '{"success":false,"reasons":["provisional"]}'


@pytest.fixture
def failing(monkeypatch):
    """Replace the steps that write, and make the command with a given word fail."""
    calls = []
    for step in "_check_with_node", "_write_configuration", "_prepare_code", "_write_units":
        monkeypatch.setattr(install, step, lambda *_, step=step: calls.append(step))
    monkeypatch.setattr(install.os, "umask", lambda _: None)
    monkeypatch.setattr(systemd, "log", lambda *_, last=0: "GOSSIP_INTERVAL=2s is invalid\n")

    def failing(word, message, plan=PLAN):
        def run(*command):
            calls.append(" ".join(map(str, command)))
            if word in command:
                raise CalledProcessError(1, list(map(str, command)))

        monkeypatch.setattr(install, "run", run)
        with pytest.raises(Refusal, match=message):
            install.install(FakeMachine(), plan)
        return calls

    return failing


@pytest.mark.parametrize("is_upgrade", [False, True])
@pytest.mark.parametrize(
    ("word", "message"), [("apt-get", "Install redis-server"), ("pip", "left as it is")]
)
def test_failed_download_leaves_node_running(failing, word, message, is_upgrade):
    calls = failing(word, message, PLAN._replace(is_upgrade=is_upgrade))
    assert word in calls[-1]
    assert not [call for call in calls if call.startswith(("_", "systemctl stop"))]


def test_failed_start_shows_error_of_node(failing):
    failing("start", r"(?s)may be down.*GOSSIP_INTERVAL=2s is invalid")


@pytest.mark.parametrize(
    ("content", "tokens", "message"),
    [
        (f"gossipkey_{'A' * 48}", "", "cluster.keys.* can't be used"),
        (write_key(new_key()), "[shop", "tokens.toml.* can't be used"),
    ],
    ids=["key", "tokens"],
)
def test_damaged_file_is_refused(tmp_path, monkeypatch, content, tokens, message):
    monkeypatch.setattr(install, "PYTHON", Path(sys.executable))
    monkeypatch.chdir(ROOT)
    copies = {KEYS: tmp_path / "cluster.keys", TOKENS: tmp_path / "tokens.toml"}
    copies[KEYS].write_text(content)
    copies[TOKENS].write_text(tokens)
    with pytest.raises(Refusal, match=message):
        install._check_with_node(PLAN._replace(copies=copies, is_upgrade=True))


@pytest.fixture
def report(monkeypatch, capsys):
    def report(answer, log="", plan=PLAN):
        monkeypatch.setattr(readiness, "ask", lambda *_: answer)
        monkeypatch.setattr(readiness, "probe", lambda url: "" if "node2" in url else "alive")
        monkeypatch.setattr(readiness, "time", SimpleNamespace(sleep=lambda _: None))
        monkeypatch.setattr(systemd, "log", lambda *_, last=0: log)
        readiness.report(plan, "")
        return capsys.readouterr().out

    return report


def test_report_names_missing_peers(report):
    assert report(PROVISIONAL) == "The node is running, and waits for: http://node2:3001\n"


def test_report_on_open_node_explains_how_to_close_it(report):
    assert report(readiness.READY) == "The node is ready.\n"
    assert "gossipnode grant" in report(readiness.READY, plan=PLAN._replace(is_open=True))


def test_report_on_machine_without_web_process_says_so(report):
    plan = PLAN._replace(units=("gossipnode-worker@2.service",))
    assert "has no web process" in report(readiness.READY, plan=plan)


def test_peer_with_other_key_is_reported_although_node_is_ready(report):
    log = f"Can't join ws://node2:3001/ws (not admitted). {SAME_KEY}"
    with pytest.raises(Refusal, match="ws://node2:3001/ws have different cluster keys"):
        report(readiness.READY, log)


def test_node_that_never_answers_is_reported_with_log(report):
    with pytest.raises(Refusal, match=r"(?s)isn't ready.*The disk is full"):
        report("", "The disk is full\n")


def test_installer_needs_only_standard_library():
    modules = "arguments, install, manage, plan, service, uninstall"
    run_python("-S", "-c", f"from gossipnode.installer import {modules}")


def test_make_names_missing_python(tmp_path):
    command = ["make", "install", f"VENV={tmp_path}", "PYTHON=none"]
    assert "Install Python 3.15" in run_command(command, status=2).stderr
