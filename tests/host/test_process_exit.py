"""How a process ends, as its parent process sees it."""

import subprocess
import sys
from time import monotonic

import pytest

from tests.support.process import ROOT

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
def test_a_process_ends_in_time_even_if_a_thread_still_waits(seconds: float, within: float) -> None:
    script = WAITING.format(seconds=seconds)
    command = [sys.executable, "-c", script]
    ended = subprocess.run(command, stdout=subprocess.PIPE, check=False, cwd=ROOT, timeout=30)
    assert ended.returncode == 3
    # The imports do not count: they take seconds on a busy machine.
    assert monotonic() - float(ended.stdout) < within
