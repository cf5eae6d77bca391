"""Tests the program that `--exec` runs."""

import signal
import sys

from tests.support.child_process import run_command

SIGNAL_IN_FINALIZER = """
import signal, subprocess
from gossipnode.cli.exec_handler import Program, Report

def finalize(_):
    del subprocess.Popen.__del__
    signal.raise_signal(signal.SIGTERM)

subprocess.Popen.__del__ = finalize
program = Program("true", "")
for _ in range(3):
    program.run(Report("key", "", "", {}))
"""


def test_sigterm_during_cleanup_of_finished_program_stops_command():
    done = run_command([sys.executable, "-c", SIGNAL_IN_FINALIZER], status=None)
    assert done.returncode == 128 + signal.SIGTERM


# A thread that never starts is freed by the main thread, like one that has already finished. The
# program's child keeps its output open, so that the command creates a thread to read the rest.
SIGNAL_IN_THREAD_FINALIZER = """
import signal, threading
from gossipnode.cli.exec_handler import Program, Report

def finalize(_):
    del threading.Thread.__del__
    signal.raise_signal(signal.SIGTERM)

threading.Thread.__del__ = finalize
threading.Thread.start = lambda _: None
Program("sh -c 'exec 3<&0; cat <&3 &'", "").run(Report("topic", "", "", {}), capture=True)
"""


def test_sigterm_during_cleanup_of_output_thread_stops_command():
    done = run_command([sys.executable, "-c", SIGNAL_IN_THREAD_FINALIZER], status=None)
    assert done.returncode == 128 + signal.SIGTERM
