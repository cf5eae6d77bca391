"""Both clients in a process that forks."""

import pytest

from tests.support.child_process import run_python
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import DEADLINE

pytestmark = [pytest.mark.quick, pytest.mark.slow]

PROGRAM = """
import asyncio, os, sys, traceback
from gossipnode.client import AsyncClient, Client

kind, url = sys.argv[1:]
node = Client(url) if kind == "Client" else AsyncClient(url)

def loop():
    if kind == "Client":
        return lambda result: result
    return asyncio.new_event_loop().run_until_complete

done, step = loop(), next if kind == "Client" else anext
for number in range(4):
    done(node.set(f"{kind}/{number}", number))
changes = node.watch(f"{kind}/0", current=True)
assert done(step(changes)).value == 0

def work(number):
    done = loop()
    assert {done(node.get(f"{kind}/{number}")).value for _ in range(30)} == {number}
    if number == 1:
        done(node.set(f"{kind}/0/child", "seen by both"))
        assert done(step(changes)).value == "seen by both"
    done(changes.close() if kind == "Client" else changes.aclose())
    done(node.close())

children = []
for number in range(4):
    if (pid := os.fork()) == 0:
        try:
            work(number)
        except BaseException:
            traceback.print_exc()
        os._exit(0)
    children.append(pid)
for pid in children:
    os.waitpid(pid, 0)
print(done(step(changes)).value, done(node.get(f"{kind}/3")).value, flush=True)
os._exit(0)
"""


@pytest.mark.parametrize("kind", ["Client", "AsyncClient"])
def test_forked_children_do_not_use_or_close_parent_connections(
    node: NodeProcess, kind: str
) -> None:
    # Use an IP address. asyncio would resolve a host name in a thread, and Python 3.12 warns when a
    # process with threads forks.
    url = f"http://127.0.0.1:{node.port}"
    done = run_python("-c", PROGRAM, kind, url, timeout=DEADLINE, status=None)
    # An empty stderr shows that the watch stayed connected, because reconnecting logs a warning.
    assert (done.stdout, done.stderr) == ("seen by both 3\n", "")


LATE_IMPORTS = """
import sys
from gossipnode.client import Client, Write

with Client(sys.argv[1]) as node:
    node.set("late/a", 1)
    loaded = set(sys.modules)
    next(node.watch("late/", current=True))
    node.batch([Write("late/a", delete=True)])
    with node.listen("late") as heard:
        node.send("late", 1)
        next(heard)
    print(sorted(name for name in sys.modules.keys() - loaded if name.startswith("gossip")))
"""


def test_client_in_use_imports_no_more_of_its_modules(node: NodeProcess) -> None:
    """A child that is forked during another thread's import waits forever for that module."""
    assert run_python("-c", LATE_IMPORTS, f"http://127.0.0.1:{node.port}").stdout == "[]\n"
