"""Tests for `force_exit`, observed from the parent process."""

from time import monotonic

import pytest

from tests.support.child_process import run_python

pytestmark = pytest.mark.slow

WAITING = """
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from time import monotonic
from gossip.host.process import force_exit
print(monotonic(), flush=True)
ThreadPoolExecutor().submit(Event().wait, {seconds})
force_exit(3)
"""


@pytest.mark.parametrize(("seconds", "within"), [(0, 5), (60, 5)])
def test_force_exit_ends_process_despite_blocked_thread(seconds: float, within: float) -> None:
    script = WAITING.format(seconds=seconds)
    ended = run_python("-c", script, timeout=30, status=3)
    # Measure from after the imports, which can take seconds on a busy machine.
    assert monotonic() - float(ended.stdout) < within
