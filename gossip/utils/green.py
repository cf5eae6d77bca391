"""Detects green threads, under which a process cannot connect to a node.

The connection needs an event loop. In a green thread, that loop seems to run in all others too,
and Django refuses their queries. A real thread beside them crashes the workers of gunicorn.
"""

import sys
from typing import Final

NEEDS_THREADS: Final = (
    "under gevent and eventlet only the synchronous reads of keys work, such as `get`: use"
    " `gossipnode.client` for writes and all else"
)


def is_green() -> bool:
    """Whether gevent or eventlet has replaced the threads of this process."""
    if (gevent := sys.modules.get("gevent.monkey")) and gevent.is_module_patched("threading"):
        return True
    eventlet = sys.modules.get("eventlet.patcher")
    return bool(eventlet and eventlet.is_monkey_patched("thread"))
