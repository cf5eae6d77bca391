"""The deprecated `GossipServer` still serves, and runs a lifecycle beside Daphne."""

import pytest

from tests.support.child_process import run_python

pytestmark = pytest.mark.slow

PROGRAM = """
import asyncio, os, signal, sys
from gossip.runtime.server import GossipServer

class Lifecycle:
    async def prepare(self): print("prepare")
    async def begin(self): print("begin")
    async def finish(self): print("finish")
    async def wait_failed(self):
        if sys.argv[1] == "signal":
            os.kill(os.getpid(), signal.SIGTERM)
            await asyncio.Event().wait()

server = GossipServer(None, lifecycle=Lifecycle(), endpoints=["tcp:port=0:interface=127.0.0.1"])
server.run()
sys.exit(server.exit_code)
"""


@pytest.mark.parametrize(("end", "code"), [("signal", 0), ("failure", 1)])
def test_deprecated_server_warns_and_calls_lifecycle_methods(end: str, code: int) -> None:
    done = run_python("-c", PROGRAM, end, status=None)
    assert "GossipServer is deprecated" in done.stderr
    assert (done.stdout.split(), done.returncode) == (["prepare", "begin", "finish"], code)
