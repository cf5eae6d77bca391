"""Tests the log output. Each test runs in a subprocess, because the logging setup is global."""

import subprocess
import sys
from ast import literal_eval
from subprocess import PIPE

import pytest

from tests.support.child_process import clean_environment, run_python, running_process

pytestmark = pytest.mark.slow

ENVIRONMENT = clean_environment(DJANGO_SETTINGS_MODULE="gossipnode.settings")


def run(code: str) -> subprocess.CompletedProcess[str]:
    """Run this code in a new process, where `log` is the logger of a module of ours."""
    head = (
        "import logging, structlog; from gossip.logs import configuration\n"
        "from gossip.logs.logger import get_logger; log = get_logger()\n"
    )
    return run_python("-c", head + code, env=ENVIRONMENT)


def logged(code: str, level: str = "info") -> list[str]:
    """Configure the log in a new process, run this code there, and return the lines."""
    done = run(f"configuration.configure({level!r})\n{code}")
    assert done.stdout == ""
    return done.stderr.splitlines()


def test_each_event_is_one_line_of_key_value_pairs() -> None:
    """The format also applies to messages from libraries, and after a second `configure` call."""
    ours, theirs, defect = logged(
        "configuration.configure('info')\n"
        "log.info('peer_joined', subject='0x1 2', links=3)\n"
        "logging.getLogger('django').warning('odd %s', 'thing')\n"
        "try: 1 / 0\n"
        "except ZeroDivisionError: logging.exception('defect')"
    )
    timestamp, rest = ours.split(" ", 1)
    assert timestamp.startswith("timestamp=20")
    assert timestamp.endswith("Z")
    assert rest == 'level=info event=peer_joined subject="0x1 2" links=3'
    assert theirs.endswith('level=warning event="odd thing" logger=django')
    assert "event=defect" in defect
    assert "ZeroDivisionError" in defect


def test_terminal_escapes_and_line_breaks_in_log_values_are_escaped() -> None:
    hostile = "a\x1b[2J\r\u2028b"
    ours = f"log.info('peer_joined', subject={hostile!r})"
    [line] = logged(ours)
    assert line.endswith(r" subject=a\u001b[2J\u000d\u2028b")
    [line] = run(ours.replace("info", "warning")).stderr.splitlines()
    assert line == r"event=peer_joined subject=a\u001b[2J\u000d\u2028b"


def test_events_below_log_level_are_omitted() -> None:
    code = "log.info('a'); logging.error('b')"
    assert len(logged(code, "error")) == 1
    assert len(logged(code, "info")) == 2


def test_request_and_connection_loggers_log_only_errors() -> None:
    names = ["daphne.ws_protocol", "django.request", "uvicorn.access", "websockets.client"]
    [line] = logged(
        f"for name in {names}: logging.getLogger(name).warning('noise')\n"
        "log = logging.getLogger('django.request')\n"
        "try: 1 / 0\n"
        "except ZeroDivisionError: log.error('x', exc_info=True)",
        "debug",
    )
    assert "ZeroDivisionError" in line


def test_project_handler_receives_formatted_message_and_structured_fields() -> None:
    code = (
        "logging.basicConfig(format='%(message)s; %(gossip)s', force=True)\n"
        "log.warning('peer_joined', subject='0x1 2')"
    )
    line, _, fields = run(code).stderr.partition("; ")
    assert line == 'event=peer_joined subject="0x1 2"'
    assert literal_eval(fields) == {"event": "peer_joined", "subject": "0x1 2"}


def test_events_go_to_structlog_if_project_configured_it() -> None:
    done = run(
        "structlog.configure(processors=[structlog.processors.JSONRenderer()])\n"
        "log.info('peer_joined')"
    )
    assert (done.stdout, done.stderr) == ('{"event": "peer_joined"}\n', "")


def test_embedded_node_does_not_reformat_project_logs() -> None:
    done = run(
        "configuration.configure('info', embedded=True)\n"
        "log.info('peer_joined', links=3); log.debug('dial_failed')\n"
        "logging.getLogger('shop').info('quiet'); logging.getLogger('shop').warning('sold out')\n"
        "structlog.get_logger().info('order_paid')"
    )
    ours, theirs = done.stderr.splitlines()
    assert ours.endswith("Z level=info event=peer_joined links=3")
    assert theirs == "sold out"
    assert "order_paid" in done.stdout


def test_embedded_node_adds_no_handler_if_project_has_one() -> None:
    done = run(
        "logging.basicConfig(format='shop: %(message)s')\n"
        "configuration.configure('info', embedded=True)\n"
        "log.info('peer_joined'); log.warning('peer_lost')"
    )
    assert done.stderr == "shop: event=peer_lost\n"


def test_log_record_has_file_and_function_of_caller():
    done = run(
        "logging.basicConfig(format='%(filename)s %(funcName)s')\n"
        "from gossip.logs.logger import Outage, ThrottledWarnings\n"
        "def work(): log.error('a'); ThrottledWarnings().warn('b'); Outage('c').begin('')\n"
        "work()"
    )
    assert done.stderr == "<string> work\n" * 3


def flooding(embedded, then):
    """Start a process that logs 3 MB, and then prints how many lines it has dropped."""
    code = (
        "from gossip.logs import configuration; from gossip.logs.stderr import STDERR\n"
        "from gossip.logs.logger import get_logger; log = get_logger()\n"
        f"configuration.configure('info', embedded={embedded})\n"
        "for number in range(300): log.info('flood', text='x' * 10_000)\n"
        f"log.error('last'); print(STDERR.dropped, flush=True); {then}"
    )
    command = [sys.executable, "-c", code]
    return running_process(command, env=ENVIRONMENT, stdin=PIPE, stdout=PIPE, stderr=PIPE)


@pytest.mark.parametrize("embedded", [False, True])
def test_blocked_stderr_drops_old_lines_reports_count_and_keeps_newest(embedded):
    with flooding(embedded, "input()") as process:
        dropped = int(process.stdout.readline())
        lines = process.communicate("\n", timeout=60)[1].splitlines()
    [notice] = [line for line in lines if "event=flood" not in line][:-1]
    assert notice.endswith(f" level=warning event=log_lines_dropped count={dropped}")
    assert len(lines) - 2 + dropped == 300
    assert lines[-1].endswith("event=last")


@pytest.mark.parametrize("closes", [False, True])
def test_process_exits_even_if_stderr_is_never_read(closes):
    with flooding(False, "") as process:
        if closes:
            process.stderr.close()
        assert process.wait(60) == 0
        assert int(process.stdout.read()) > 0


def test_blocked_stderr_makes_warning_calls_wait_but_not_info_calls():
    joined, removed = logged(
        "import os, threading; from gossip.logs import stderr; stderr.WRITE_TIMEOUT = 60\n"
        "from gossip.core.machine.effects import Notice, NoticeKind\n"
        "from gossip.runtime.notices import log_notice\n"
        "read, write = threading.Event(), os.write\n"
        "os.write = lambda *given: write(*given) if read.wait(10) else os._exit(1)\n"
        "log_notice(Notice(NoticeKind.PEER_JOINED, 'a', ''))\n"
        "threading.Timer(0.1, read.set).start()\n"
        "log_notice(Notice(NoticeKind.PEER_REMOVED, 'a', '')); os._exit(0)"
    )
    assert "event=peer_joined" in joined
    assert "event=peer_removed" in removed


def test_last_log_line_is_written_before_abrupt_exit():
    [line] = logged(
        "import os; from gossip.logs import stderr; stderr.WRITE_TIMEOUT = 60\n"
        "log.error('last'); os._exit(0)"
    )
    assert line.endswith("event=last")


def test_project_that_configures_logging_itself_keeps_its_handlers_and_levels():
    done = run(
        "configuration.settings.LOGGING_CONFIG = None\n"
        "logging.basicConfig(format='own: %(message)s')\n"
        "logging.getLogger('django').setLevel('WARNING')\n"
        "configuration.configure('info'); configuration.configure('info')\n"
        "log.info('peer_joined'); logging.getLogger('django.request').warning('Not Found')"
    )
    assert done.stderr == "own: event=peer_joined\nown: Not Found\n"
