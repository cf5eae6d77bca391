"""The log's format on a terminal. Each test runs a process on a real pseudo-terminal."""

import re
import sys
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from gossip.logs.console import MAX_NAMES
from tests.support.child_process import clean_environment
from tests.support.clients.terminal import COLOR, OnTerminal

pytestmark = pytest.mark.slow

HEAD = """
import logging
from gossip.core.machine.effects import Notice, NoticeKind
from gossip.logs import configuration
from gossip.runtime.notices import log_notice
from gossip.logs.logger import get_logger
log = get_logger()
"""
ID = "0x" + "0123456789abcdef" * 4
HOSTILE = "a\x1b[2J\x9b\r\n\u202eb"
ESCAPED = r"a\u001b[2J\u009b\u000d\u000a\u202eb"


def run(code, setup="configuration.configure('info')", **variables):
    usual = {"DJANGO_SETTINGS_MODULE": "gossipnode.settings", "TERM": "xterm", "NO_COLOR": ""}
    command = [sys.executable, "-c", f"{HEAD}{setup}\n{code}"]
    with OnTerminal(command, env=clean_environment(**usual | variables)) as terminal:
        assert terminal.wait(60) == 0, terminal.raw
        return terminal.raw


def lines(code, **options):
    """Return the lines that the code logs, without their times and colors."""
    return re.sub(r"(?m)^\d\d:\d\d:\d\d ", "", COLOR.sub("", run(code, **options))).splitlines()


def test_peers_are_called_by_name_even_in_events_that_have_only_their_id():
    refused = (
        "WARNING Rejected input from the peer {}. Ignored a frame. If this keeps happening, check"
        " that peer's log. [input_refused]"
    )
    assert lines(
        f"refused = Notice(NoticeKind.INPUT_REFUSED, {ID!r}, 'Ignored a frame.')\n"
        "log_notice(refused)\n"
        f"log_notice(Notice(NoticeKind.PEER_JOINED, {ID!r}, 'ws://a/ws', 'web-1'))\n"
        "log_notice(refused)"
    ) == [
        refused.format("0x01234567…abcdef"),
        "INFO    web-1 joined.",
        refused.format("web-1"),
    ]


def test_oldest_name_is_forgotten_when_limit_is_exceeded():
    *_, forgotten, remembered = lines(
        f"for at in range({MAX_NAMES + 1}):\n"
        "    log.info('peer_joined', subject=at, name=f'web-{at}')\n"
        "log.info('peer_left', subject=0); log.info('peer_left', subject=1)"
    )
    assert (forgotten, remembered) == ("INFO    0 left.", "INFO    web-1 left.")


def test_control_characters_from_peers_and_libraries_are_escaped():
    output = run(
        f"text = {HOSTILE!r}\n"
        "log_notice(Notice(NoticeKind.PEER_UPDATED, 'a', text, text))\n"
        "log.warning(text, field=text); logging.getLogger(text).error(text)\n"
        "log.info('listening', url=text)\n"
        "from gossip.logs.console import console\n"
        "console().show(logging.WARNING, text, text)\n"
        "try: raise ValueError(text)\n"
        "except ValueError: log.exception('node_failed')",
        NO_COLOR="1",
    )
    assert all(character.isprintable() or character == "\n" for character in output)
    assert f"{ESCAPED} changed its tags: {ESCAPED}\n" in output
    assert f"ERROR   {ESCAPED} [{ESCAPED}]\n" in output
    _, traceback = output.split("The node failed. [node_failed]\n")
    assert "ValueError" in traceback
    assert all(line.startswith("    ") for line in traceback.splitlines())


@pytest.mark.parametrize(
    ("variables", "has_color"), [({}, True), ({"NO_COLOR": "1"}, False), ({"TERM": "dumb"}, False)]
)
def test_color_is_used_unless_turned_off(variables, has_color):
    output = run("log.warning('standby_lost')", **variables)
    assert ("\x1b[33mWARNING\x1b[0m" in output) == has_color
    assert ("\x1b" in output) == has_color


def test_time_is_in_users_time_zone_although_django_uses_utc():
    zone = "Asia/Kathmandu"
    began = datetime.now(ZoneInfo(zone))
    output = run("log.info('stopped')", TZ=zone, NO_COLOR="1")
    moments = (began + timedelta(seconds=seconds) for seconds in range(120))
    assert output in {f"{moment:%H:%M:%S} INFO    Stopped.\n" for moment in moments}


def test_routine_startup_events_are_shown_only_at_debug_level():
    code = "log.info('database', name='a.sqlite3')"
    assert lines(code) == []
    debug = "configuration.configure('debug')"
    assert lines(code, setup=debug) == ["INFO    The node's database is a.sqlite3."]


REDIS_USERS = """
from pathlib import Path
from gossip.conf import load
from gossip.host.redis.outage import RedisOutage
settings = load({'GOSSIP_REDIS_URL': 'redis://db'}, Path('/'))
lease, view, layer = (RedisOutage(name, settings) for name in ('lease', 'view', 'layer'))
error = ConnectionRefusedError(111, 'Connection refused')
"""
REFUSED = (
    "WARNING Can't use Redis at db:6379 (connection refused). Writes fail unless a worker is"
    " already running. Start Redis, or correct GOSSIP_REDIS_URL."
)


def test_overlapping_redis_outages_are_shown_once():
    shown = lines(
        f"{REDIS_USERS}for each in lease, view, layer: each.fail(error)\n"
        "for each in lease, view, layer: each.recover()"
    )
    assert shown == [f"{REFUSED} [lease_failing]", "INFO    Redis is responding again."]


def test_redis_outage_is_shown_once_although_two_parts_log_same_event():
    # A `rungossip` that has become the worker both reads and writes the cached status.
    shown = lines(
        f"{REDIS_USERS}reader = RedisOutage('view', settings)\n"
        "for each in reader, view: each.fail(error)\n"
        "for each in reader, view: each.recover()"
    )
    assert shown == [f"{REFUSED} [view_failing]", "INFO    Redis is responding again."]


def test_lasting_redis_error_does_not_hide_different_one():
    first, second = lines(f"{REDIS_USERS}layer.fail(OSError('NoPermission')); lease.fail(error)")
    assert "(permission denied)" in first
    assert second == f"{REFUSED} [lease_failing]"


def test_same_redis_error_is_shown_again_after_thirty_seconds():
    shown = lines(
        f"{REDIS_USERS}from gossip.host.redis import outage\n"
        "outage.monotonic = lambda: 100; layer.fail(error)\n"
        "outage.monotonic = lambda: 129; view.fail(error)\n"
        "outage.monotonic = lambda: 131; lease.fail(error)"
    )
    assert shown == [f"{REFUSED} [layer_failing]", f"{REFUSED} [lease_failing]"]


@pytest.mark.parametrize(
    ("level", "expected"), [("info", ["WARNING", "INFO"] * 2), ("warning", ["WARNING"] * 2)]
)
def test_every_redis_outage_is_shown_although_one_user_never_reports_recovery(level, expected):
    outage = "lease.fail(error); lease.recover()\n"
    code = f"{REDIS_USERS}layer.fail(error); view.fail(error)\n{outage * 2}"
    shown = lines(code, setup=f"configuration.configure({level!r})")
    assert [line.split()[0] for line in shown] == expected


def test_event_that_another_event_explains_is_hidden():
    assert lines("log.warning('worker_missing', caused_by='store_differs')") == []


@pytest.mark.parametrize(("host", "link"), [("0.0.0.0", "127.0.0.1"), ("[::]", "[::1]")])
def test_status_page_link_uses_loopback_instead_of_all_interfaces(host, link):
    shown = lines(f"log.info('listening', url='http://{host}:3001')")
    assert shown == [f"Status page: http://{link}:3001/"]


def test_warning_is_sentence_if_logging_is_not_configured():
    code = "log.warning('node_missing', detail='No node is running.')"
    assert lines(code, setup="") == ["No node is running."]


def test_warning_is_logged_if_stderr_has_only_write_and_flush():
    setup = (
        "import sys, types\n"
        "sys.stderr = types.SimpleNamespace(write=sys.stderr.write, flush=sys.stderr.flush)"
    )
    assert lines("log.warning('node_missing')", setup=setup) == ["event=node_missing"]


def test_dropped_lines_are_reported_in_terminal_format():
    [notice, _] = lines("configuration.STDERR.dropped = 3; log.info('stopped')")
    assert notice.startswith("WARNING Dropped 3 log lines")


@pytest.mark.parametrize(
    "setup",
    [
        "configuration.settings.LOGGING_CONFIG = None; configuration.configure('info')",
        (
            "configuration.settings.LOGGING = {'root': {'handlers': ['own']}}\n"
            "configuration.configure('info')"
        ),
        "configuration.configure('info', embedded=True)",
    ],
)
def test_owners_handler_is_kept_on_terminal(setup):
    own = "logging.basicConfig(format='own: %(message)s')"
    assert lines("log.warning('standby_lost')", setup=f"{own}; {setup}") == [
        "own: event=standby_lost"
    ]
