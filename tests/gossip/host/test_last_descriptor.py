"""A started node needs no file descriptor for its first handshake or its first traceback."""

from tests.support.child_process import run_python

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
