"""Tests for `gossipnode watch` and `wait`, including the programs that `--exec` runs."""

import itertools
import json
import os
import pty
import select
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from shlex import quote
from subprocess import PIPE

import pytest

from gossipnode.client import Client, Write
from tests.support.child_process import Process, run_command, running_process
from tests.support.clients.cli_process import COMMAND, Script
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]


@contextmanager
def waiting(script: Script, node: NodeProcess, *arguments: str) -> Iterator[Process]:
    """Start a command, wait until the node counts it as a watcher, and kill it afterwards.

    This also checks that the command doesn't poll, because it would then not count as a watcher.
    """
    # Wait until the node has noticed that the previous test's command is gone.
    eventually(lambda: node.client.stats()["watchers"] == 0)
    with script.start(*arguments) as process:
        eventually(lambda: node.client.stats()["watchers"] > 0)
        yield process


def test_once_option_makes_watch_exit_after_first_change(script: Script, node: NodeProcess) -> None:
    with waiting(script, node, "watch", "once", "--once") as process:
        node.client.set("once", "here")
        assert process.communicate(timeout=30) == ("set\tonce\there\n", "")
        assert process.returncode == 0


def test_wait_command_exits_when_awaited_value_is_available_or_timeout_expires(
    script: Script, node: NodeProcess
) -> None:
    version = node.client.set("version", "old")
    assert script("wait", "version").output == "old\n"
    with waiting(script, node, "wait", "version", "--newer-than", str(version)) as process:
        node.client.set("version", "new")
        assert process.communicate(timeout=30) == ("new\n", "")
    late = script("wait", "never", "--timeout", "0.2")
    assert (late.code, late.output) == (124, "")
    assert late.errors == (
        "gossipnode: Timed out while waiting for the key 'never'. Check the key's spelling, or"
        " increase the timeout.\n"
    )


def test_watch_prints_each_change_in_one_line(script: Script, node: NodeProcess) -> None:
    node.client.set("print/a", [1])
    with waiting(script, node, "watch", "print/", "--current") as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "set\tprint/a\t[1]\n"
        node.client.set("print/b", "two\nlines")
        assert process.stdout.readline() == "set\tprint/b\ttwo\\u000alines\n"
        node.client.delete("print/a")
        assert process.stdout.readline() == "deleted\tprint/a\n"
        process.send_signal(signal.SIGINT)
        assert process.communicate(timeout=30) == ("", "")
        assert process.returncode == -signal.SIGINT


def test_sigterm_to_watch_stops_exec_program(
    script: Script, node: NodeProcess, tmp_path: Path
) -> None:
    begun = tmp_path / "pid"
    program = f'sh -c \'echo $$ > "$0.new"; mv "$0.new" "$0"; exec sleep 60\' {quote(str(begun))}'
    with waiting(script, node, "watch", "ended/", "--exec", program) as process:
        node.client.set("ended/a", 1)
        eventually(begun.exists)
        process.terminate()
        assert process.wait(30) == 128 + signal.SIGTERM
        eventually(lambda: not Path(f"/proc/{begun.read_text().strip()}").exists())


def test_watch_with_json_prints_each_change_as_json(script: Script, node: NodeProcess) -> None:
    with waiting(script, node, "watch", "json/", "--json") as process:
        assert process.stdout is not None
        version = node.client.set("json/a", None)
        expected = {"event": "set", "key": "json/a", "value": None, "version": version}
        assert json.loads(process.stdout.readline()) == expected
        version = node.client.delete("json/a").json["version"]
        expected = {"event": "deleted", "key": "json/a", "version": version}
        assert json.loads(process.stdout.readline()) == expected


def test_watch_passes_key_and_value_to_exec_without_shell_expansion(
    script: Script, node: NodeProcess, tmp_path: Path
) -> None:
    program = tmp_path / "program"
    program.write_text(
        '#!/bin/sh\necho "$1 $GOSSIP_WATCH_EVENT $GOSSIP_WATCH_KEY=$(cat)"\nexit 3\n'
    )
    program.chmod(0o700)
    hostile = "$(touch seen); `touch seen` '\" \\"
    command = f"{quote(str(program))} '$HOME *'"
    with waiting(script, node, "watch", "exec/", "--exec", command) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        node.client.set(f"exec/{hostile}", hostile)
        assert process.stdout.readline() == f"$HOME * set exec/{hostile}={hostile}\n"
        assert "The --exec program exited with code 3" in process.stderr.readline()
        node.client.set("exec/large", "x" * 131_000)
        assert process.stdout.readline() == f"$HOME * set exec/large={'x' * 131_000}\n"
        node.client.delete("exec/large")
        assert process.stdout.readline() == "$HOME * deleted exec/large=\n"
    assert list(tmp_path.iterdir()) == [program]


def test_watch_rejects_missing_exec_program_at_startup(script: Script) -> None:
    for command in ("", "no-such-program", "'"):
        done = script("watch", "--exec", command)
        assert done.code == 2
        assert len(done.errors.splitlines()) == 1


def test_watch_reports_exec_program_that_cannot_run(
    script: Script, node: NodeProcess, tmp_path: Path
) -> None:
    node.client.set("broken/a", 1)
    program = tmp_path / "program"
    program.write_text("no program")
    program.chmod(0o700)
    done = script("watch", "broken/", "--current", "--exec", quote(str(program)))
    assert (done.code, done.output) == (1, "")
    assert done.errors == (
        f"gossipnode: Can't run the --exec program '{program}': Exec format error. If it is a"
        " script, check that its first line names an interpreter, as in `#!/bin/sh`.\n"
    )


def test_watch_json_passes_json_to_exec_program(script: Script, node: NodeProcess) -> None:
    node.client.set("whole/a", 1)
    options = ("--current", "--once", "--json", "--exec", "cat")
    printed = json.loads(script("watch", "whole/", *options).output)
    assert (printed["event"], printed["key"], printed["value"]) == ("set", "whole/a", 1)
    assert script("watch", "whole/", *options[:2], "--exec", "false").code == 1
    assert script("watch", "whole/", *options[:2], "--exec", "sh -c 'kill -9 $$'").code == 137


@pytest.mark.full
def test_wait_survives_node_restart(script: Script, node: NodeProcess) -> None:
    with waiting(script, node, "wait", "after-restart") as process:
        node.kill()
        assert process.stderr is not None
        assert process.stderr.readline().endswith(". Trying again.\n")
        node.bring_up()
        node.client.set("after-restart", "here")
        assert process.communicate(timeout=30) == ("here\n", "")


def test_watch_exact_ignores_longer_keys(script: Script, node: NodeProcess) -> None:
    node.client.set("limit_old", 1)
    with waiting(script, node, "watch", "limit", "--exact", "--current", "--once") as process:
        node.client.set("limit_old", 2)
        node.client.set("limit", 3)
        assert process.communicate(timeout=30) == ("set\tlimit\t3\n", "")


def test_watch_debounce_runs_exec_once_for_several_changes(
    script: Script, node: NodeProcess
) -> None:
    for key in ("burst/a", "burst/b"):
        node.client.set(key, 1)
    program = "sh -c 'echo $GOSSIP_WATCH_COUNT; cat'"
    options = ("--current", "--once", "--debounce", "0.3", "--exec", program)
    assert script("watch", "burst/", *options) == (0, "2\nset\tburst/a\t1\nset\tburst/b\t1\n", "")
    assert script("watch", "burst/a", "--exact", *options) == (0, "\n1", "")


def test_watch_members_reports_local_node_first(script: Script, node: NodeProcess) -> None:
    printed = json.loads(script("watch", "--members", "--current", "--once", "--json").output)
    assert (printed["event"], printed["nodeId"]) == ("active", node.client.node_id())


def test_watch_rejects_invalid_options(script: Script) -> None:
    for options in (("--members", "a"), ("--exact",), ("--debounce", "0"), ("--debounce", "nan")):
        assert script("watch", *options).code == 2


def is_running(pid_file: Path) -> bool:
    try:
        status = Path(f"/proc/{pid_file.read_text().strip()}/stat").read_text()
    except FileNotFoundError, ProcessLookupError:
        return False
    return status.rpartition(") ")[2][0] != "Z"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP, signal.SIGINT])
def test_stop_signal_lets_exec_program_children_clean_up(
    script: Script, node: NodeProcess, tmp_path: Path, number: int
) -> None:
    (tmp_path / "child").write_text(
        "trap 'sleep 0.3; touch cleaned; exit' TERM; touch begun; while :; do sleep 0.1; done"
    )
    with waiting(script, node, "watch", "stop/", "--exec", "sh -c 'sh child; :'") as process:
        node.client.set("stop/a", 1)
        eventually((tmp_path / "begun").exists)
        process.send_signal(number)
        assert process.wait(30) in {128 + number, -number}
        assert (tmp_path / "cleaned").exists()


def test_exec_children_ignoring_sigterm_are_killed(
    script: Script, node: NodeProcess, tmp_path: Path
) -> None:
    (tmp_path / "child").write_text("trap '' TERM; echo $$ > new; mv new pid; exec sleep 60")
    with waiting(script, node, "watch", "deaf/", "--exec", "sh -c 'sh child; :'") as process:
        node.client.set("deaf/a", 1)
        eventually((tmp_path / "pid").exists)
        process.terminate()
        assert process.communicate(timeout=30)[1].endswith(
            "still running 5 seconds after SIGTERM.\n"
        )
        eventually(lambda: not is_running(tmp_path / "pid"))


def test_watch_as_container_init_does_not_wait_for_zombie_orphans(
    script: Script, node: NodeProcess
) -> None:
    node.client.set("orphan/a", 1)
    # PR_SET_CHILD_SUBREAPER makes the command adopt orphans, as PID 1 does in a container.
    adopt = "import ctypes, os, sys; ctypes.CDLL(None).prctl(36, 1, 0, 0, 0)"
    words = [sys.executable, "-c", f"{adopt}; os.execv(sys.argv[1], sys.argv[1:])", *COMMAND]
    is_awaited = "grep -q ^State:.S /proc/$PPID/status"
    program = f"sh -c 'sleep 60 & until {is_awaited}; do :; done; kill $PPID; exec sleep 60'"
    command = [*words, "watch", "orphan/", "--current", "--exec", program]
    done = run_command(
        command, env=script.environment, start_new_session=True, timeout=60, status=None
    )
    assert (done.returncode, done.stderr) == (128 + signal.SIGTERM, "")


def test_exec_program_can_read_from_terminal(script: Script, node: NodeProcess) -> None:
    node.client.set("terminal/a", 1)
    program = "sh -c 'read word < /dev/tty; echo got $word'"
    screen, side = pty.openpty()
    # setsid(1) makes the pseudo-terminal the command's controlling terminal, as in a shell.
    words = ["setsid", "-wc", *COMMAND, "watch", "terminal/", "--current", "--once"]
    os.write(screen, b"secret\n")
    try:
        command = [*words, "--exec", program]
        done = run_command(command, env=script.environment, stdin=side, timeout=30)
    finally:
        os.close(screen)
        os.close(side)
    assert done.stdout == "got secret\n"


def test_debounced_watch_runs_program_for_initial_listing_even_if_listing_is_empty(
    script: Script,
) -> None:
    program = "sh -c 'echo $GOSSIP_WATCH_EVENT $GOSSIP_WATCH_COUNT; wc -c'"
    options = ("--current", "--once", "--debounce", "0.1", "--exec", program)
    assert script("watch", "nothing/", *options) == (0, "burst 0\n0\n", "")
    assert script("watch", "nothing", "--exact", *options) == (0, "deleted\n0\n", "")


def test_debounced_watch_reports_all_existing_values_in_first_batch(script: Script) -> None:
    with Client(script.environment["GOSSIP_URL"]) as client:
        for part in range(5):
            client.batch(Write(f"pages/{part}/{number}", 1) for number in range(500))
    options = ("pages/", "--current", "--once", "--debounce", "0.0001")
    assert script("watch", *options, "--exec", "wc -l") == (0, "2500\n", "")
    assert script("watch", *options).output.count("\n") == 2500


def test_debounced_watch_retries_program_that_fails_on_initial_values(
    script: Script, node: NodeProcess
) -> None:
    node.client.set("render/a", 1)
    program = "sh -c 'echo >> runs; [ $(wc -l < runs) -ge 3 ] && cat'"
    options = ("--current", "--debounce", "0.1", "--exec", program)
    with waiting(script, node, "watch", "render/", *options) as process:
        assert process.stdout.readline() == "set\trender/a\t1\n"
        node.client.set("render/b", 2)
        assert process.stdout.readline() == "set\trender/b\t2\n"
        process.terminate()
        pauses = [line for line in process.stderr if "Retrying" in line]
    assert pauses == [
        f"gossipnode: Retrying the --exec program in {seconds} s.\n" for seconds in (1, 2)
    ]


@pytest.mark.parametrize("current", [True, False])
def test_watch_with_changed_only_option_skips_writes_that_keep_same_value(
    script: Script, node: NodeProcess, current: bool
) -> None:
    prefix = f"renewed/{current}/"
    node.client.set(f"{prefix}a", 1)
    options = ["--changed-only"] + ["--current"] * current
    with waiting(script, node, "watch", prefix, *options) as process:
        if current:
            assert process.stdout.readline() == f"set\t{prefix}a\t1\n"
        else:
            # Keep writing until the command prints a change. That is the only sign that it has
            # finished reading the current values.
            numbers = itertools.count()
            eventually(
                lambda: (
                    node.client.set(f"{prefix}begun", next(numbers))
                    and select.select([process.stdout], [], [], 0.2)[0]
                )
            )
        lines = (line for line in process.stdout if "begun" not in line)
        node.client.set(f"{prefix}a", 1)
        node.client.set(f"{prefix}b", 1)
        assert next(lines) == f"set\t{prefix}b\t1\n"
        node.client.set(f"{prefix}a", True)
        assert next(lines) == f"set\t{prefix}a\ttrue\n"
        node.client.delete(f"{prefix}a")
        assert next(lines) == f"deleted\t{prefix}a\n"
        node.client.set(f"{prefix}a", True)
        assert next(lines) == f"set\t{prefix}a\ttrue\n"


SIGNAL_DURING_START = """
import runpy, signal, subprocess

class Popen(subprocess.Popen):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        print(self.pid, flush=True)
        signal.raise_signal(signal.{name})

subprocess.Popen = Popen
# A shell ignores this signal for its background jobs.
signal.signal(signal.SIGINT, signal.default_int_handler)
runpy.run_module("gossipnode", run_name="__main__")
"""


@pytest.mark.parametrize(("number", "status"), [(signal.SIGTERM, 143), (signal.SIGINT, -2)])
def test_signal_while_exec_child_is_starting_terminates_child(script, node, number, status):
    code = SIGNAL_DURING_START.format(name=number.name)
    command = [sys.executable, "-c", code, "watch", "starting/", "--exec", "sleep 60"]
    eventually(lambda: node.client.stats()["watchers"] == 0)
    with running_process(command, env=script.environment, stdout=PIPE) as process:
        eventually(lambda: node.client.stats()["watchers"] > 0)
        node.client.set("starting/a", number.name)
        assert process.wait(30) == status
        assert not Path(f"/proc/{int(process.stdout.readline())}").exists()
