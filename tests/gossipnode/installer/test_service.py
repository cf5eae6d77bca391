"""How `gossipnode.service` waits for the node, and which node it believes."""

import os
import pwd
import socket
from itertools import count
from types import SimpleNamespace

import pytest

from gossip.utils.socket_owner import can_identify_users
from gossipnode.installer import Refusal, machine, node_env, readiness, service, systemd
from gossipnode.installer.places import REDIS, SERVICE, SETTINGS
from gossipnode.installer.plan import SPLIT

ACTIVE = {"ActiveState": "active", "Job": ""}


@pytest.fixture
def wait(monkeypatch):
    def wait(answers, worker=ACTIVE, units=(*SPLIT, REDIS), output="The last words of {}".format):
        """Wait with a clock that gains a second at each look, and return the unused answers."""
        answers, clock = iter(answers), count()
        time = SimpleNamespace(monotonic=lambda: next(clock), sleep=lambda _: None)
        monkeypatch.setattr(service, "time", time)
        monkeypatch.setattr(readiness, "ask", lambda *_: next(answers, ""))
        monkeypatch.setattr(node_env, "read", dict)
        monkeypatch.setattr(systemd, "enabled", lambda: list(units))
        monkeypatch.setattr(
            systemd, "show", lambda unit, *_: worker if "worker" in unit else ACTIVE
        )
        monkeypatch.setattr(service, "_last_output", output)
        service.wait()
        return list(answers)

    monkeypatch.delenv("MAINPID", raising=False)
    return wait


@pytest.mark.parametrize("answer", [readiness.READY, readiness.WAITS])
def test_start_returns_when_node_is_ready_or_waits_for_peers(wait, answer):
    assert wait(["", '"reasons":["worker"]', answer, "unused"]) == ["unused"]


def test_start_of_slow_node_succeeds_after_two_minutes(wait):
    assert len(wait([""] * 200)) == 200 - 119


def test_start_fails_with_output_of_process_that_has_exited(wait):
    with pytest.raises(Refusal, match="The last words of gossipnode-worker@1"):
        wait([readiness.READY], {"ActiveState": "activating", "Job": ""})


def test_start_waits_for_process_that_operator_restarts(wait):
    assert wait(["", readiness.READY], {"ActiveState": "deactivating", "Job": "7"}) == []


def test_start_succeeds_if_process_restarts_while_log_is_read(wait):
    worker = {"ActiveState": "activating", "Job": ""}
    assert wait([readiness.READY], worker, output=lambda _: worker.update(ACTIVE)) == []


def test_reason_for_failure_is_sent_to_systemd_as_one_line(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("NOTIFY_SOCKET", "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("notify")
        systemd.set_status("The node has exited:\nPORT is invalid.")
        message = manager.recv(4096, socket.MSG_DONTWAIT)
    assert message == b"STATUS=The node has exited: PORT is invalid."


def test_start_without_enabled_process_fails(wait):
    with pytest.raises(Refusal, match="no enabled process"):
        wait([], units=[REDIS])


def test_start_of_single_process_fails_when_it_has_exited(wait, monkeypatch):
    monkeypatch.setenv("MAINPID", str(2**22 + 1))
    with pytest.raises(Refusal, match="has exited:\nThe last words"):
        wait([""])


@pytest.mark.skipif(not can_identify_users(), reason="NOT TESTED: needs sock_diag")
@pytest.mark.parametrize("is_own", [True, False])
def test_only_listener_of_node_user_counts_as_installed_node(monkeypatch, is_own):
    user = next(each for each in pwd.getpwall() if (each.pw_uid == os.geteuid()) is is_own)
    monkeypatch.setattr(machine, "USER", user.pw_name)
    monkeypatch.setattr(readiness, "probe", lambda _: readiness.READY)
    monkeypatch.setattr(systemd, "variables", systemd.with_defaults)
    monkeypatch.setattr(systemd, "running", lambda: list(SPLIT))
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = str(server.getsockname()[1])
        assert bool(readiness.ask(SPLIT, {"HOST": "0.0.0.0", "PORT": port})) is is_own
        assert machine.Machine().is_taken("127.0.0.1", port) is not is_own
    assert not machine.Machine().is_taken("127.0.0.1", port)


def test_variables_include_second_environment_file(tmp_path, monkeypatch):
    (second := tmp_path / "second.env").write_text("PORT=3005\nNOTE=two words\n")
    answers = {
        "--property=Environment": "Environment=A=unit B=unit PORT=3001",
        "--value": f"{SETTINGS} (ignore_errors=no)\n{second} (ignore_errors=yes)",
    }

    def output(program, *words):
        return second.read_text() if program == "cat" else answers[words[1]]

    monkeypatch.setattr(systemd, "output", output)
    found = systemd.variables(SERVICE, {"A": "file", "PORT": "3002"})
    assert (found["A"], found["B"], found["PORT"]) == ("file", "unit", "3005")
