"""File descriptors and forced exits. Both affect the whole process, so tests use a subprocess."""

import sys
from time import monotonic

import pytest

from gossip.host.process import OTHERS
from tests.support.child_process import clean_environment, run_command, run_python

ASK = """
import resource
from gossip.logs import configuration
from gossip.host.process import accepted_sockets
configuration.configure("info")
print(accepted_sockets({wanted}), resource.getrlimit(resource.RLIMIT_NOFILE)[0])
"""


def ask(limits: str, wanted: int) -> tuple[list[int], str]:
    """Run `accepted_sockets` in a subprocess. Return its result and the new limit, and the log."""
    shell = f'{limits}; exec "$0" -c "$1"'
    env = clean_environment(DJANGO_SETTINGS_MODULE="gossipnode.settings")
    asked = run_command(
        ["/bin/sh", "-c", shell, sys.executable, ASK.format(wanted=wanted)], env=env
    )
    return [int(number) for number in asked.stdout.split()], asked.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "after"),
    [(100 + OTHERS + 1, 100 + OTHERS + 1), (100 + OTHERS - 1, 100 + OTHERS)],
)
def test_low_descriptor_limit_is_raised_only_as_far_as_needed(before: int, after: int) -> None:
    answer, log = ask(f"ulimit -S -n {before}", 100)
    assert answer == [100, after]
    assert log == ""


@pytest.mark.slow
@pytest.mark.parametrize(("hard", "room"), [(OTHERS * 3 - 3, OTHERS * 2 - 2), (120, 80)])
def test_low_hard_limit_allows_fewer_sockets_and_logs_warning(hard: int, room: int) -> None:
    answer, log = ask(f"ulimit -S -n 64; ulimit -H -n {hard}", OTHERS * 10)
    assert answer == [room, hard]
    assert f"event=few_descriptors limit={hard} wanted={OTHERS * 11}" in log


PROGRAM = """
import logging, resource, sys
from gossip.core.wire.ciphers import KeyPair
from gossip.host import process

process.load_tracebacks()
resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
ours, theirs = KeyPair(bytes(range(32))), KeyPair(bytes(range(1, 33)))
ours.agree(theirs.share, bytes(32), bytes(32))
try:
    open(sys.executable)
except OSError:
    print(logging.Formatter().formatException(sys.exc_info()))
"""


def test_handshake_and_traceback_work_without_free_descriptor():
    assert "Too many open files" in run_python("-c", PROGRAM).stdout


WAITING = """
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from time import monotonic
from gossip.host.process import force_exit
print(monotonic(), flush=True)
ThreadPoolExecutor().submit(Event().wait, {seconds})
force_exit(3)
"""


@pytest.mark.slow
@pytest.mark.parametrize(("seconds", "within"), [(0, 5), (60, 5)])
def test_force_exit_ends_process_despite_blocked_thread(seconds: float, within: float) -> None:
    script = WAITING.format(seconds=seconds)
    ended = run_python("-c", script, timeout=30, status=3)
    # Measure from after the imports, which can take seconds on a busy machine.
    assert monotonic() - float(ended.stdout) < within
