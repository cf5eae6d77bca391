"""A separate process that uses a node as a WSGI worker would, and runs code sent by a test."""

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from subprocess import PIPE
from typing import Any

from tests.support.child_process import Process, running_process
from tests.support.nodes.node_process import NodeProcess

_PROGRAM = """
import json, logging, os, sys, threading, time
import django
django.setup()
from django.conf import settings
from gossip import services
from gossip.runtime import registry

logged = []
# A busy machine holds up any loop.
logging.getLogger("gossip").addFilter(lambda record: "loop_held_up" not in record.getMessage())
logging.getLogger("gossip").addFilter(lambda record: logged.append(record.getMessage()) or True)

def value(key):
    entry = services.get(key)
    return entry and entry.data

def kept(key):
    "Whether a read of this key would not ask the node."
    return interface.peek(key)[0]

def connect():
    global interface
    interface = registry.running() and registry.running().interface
    return interface is not None

def block():
    "Keep the thread of the connection from noticing anything, until `unblocked` is set."
    began = threading.Event()
    interface.loop.call_soon_threadsafe(lambda: (began.set(), unblocked.wait()))
    began.wait()

unblocked = threading.Event()
for line in sys.stdin:
    *statements, last = json.loads(line).strip().splitlines()
    try:
        exec("\\n".join(statements))
        result = eval(last)
    except Exception as error:
        result = f"{type(error).__name__}: {error}"
    print("result", json.dumps(result), flush=True)
"""


class Shell:
    """Call it with Python code: it returns the value of the last line, or the text of an error."""

    def __init__(self, process: Process) -> None:
        self.process = process

    def __call__(self, code: str) -> Any:
        assert self.process.stdin
        assert self.process.stdout
        print(json.dumps(code), file=self.process.stdin, flush=True)
        for line in self.process.stdout:
            if line.startswith("result "):
                return json.loads(line.removeprefix("result "))
        raise RuntimeError("the program has ended")


@contextmanager
def shell(
    node: NodeProcess, settings: str = "gossipnode.settings", *, green: bool | str = False
) -> Iterator[Shell]:
    """Run a `Shell` process with this node's settings for the duration of the block.

    Pass `green=True` to apply gevent's monkey patching, or a string of arguments for `patch_all`.
    """
    arguments = "" if green is True else green
    patch = f"import gevent.monkey; gevent.monkey.patch_all({arguments})" if green else ""
    command = [sys.executable, "-c", patch + _PROGRAM]
    env = node.environment() | {"DJANGO_SETTINGS_MODULE": settings}
    with running_process(command, env=env, stdin=PIPE, stdout=PIPE) as process:
        yield Shell(process)
