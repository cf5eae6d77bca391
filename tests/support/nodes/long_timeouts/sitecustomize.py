"""Extends the timeouts that have no setting, in a process that is started with `LONG_TIMEOUTS`.

Each module is changed when the program imports it, so that the order of imports stays the same.
"""

import sys
from importlib.machinery import PathFinder, SourceFileLoader

SECONDS = 100.0
"""This is shorter than the tests' deadline, so that a node that hangs still logs the reason."""

TIMEOUTS = {
    "gossip.conf.backends": ["SERVER_TIMEOUT"],
    "gossip.dashboard.views": ["HISTORY_TIMEOUT"],
    "gossip.host.entry.development": ["START_TIMEOUT"],
    "gossip.host.entry.embedded": ["START_TIMEOUT"],
    "gossip.host.redis.client": ["CALL_TIMEOUT"],
    "gossip.host.runner": ["STOP_TIMEOUT"],
    "gossip.rpc.client": ["CONNECT_TIMEOUT", "RESPONSE_TIMEOUT"],
    "gossip.rpc.remote": ["BLOCKING_TIMEOUT"],
    "gossip.runtime.connections": ["SHUTDOWN_TIMEOUT"],
    "gossip.runtime.driver": ["SHUTDOWN_TIMEOUT"],
    "gossip.runtime.engine": ["LEAVE_TIMEOUT"],
    "gossip.services.dispatch": ["TIMEOUT"],
}


def extend(module):
    for name in TIMEOUTS[module.__name__]:
        assert hasattr(module, name), f"{module.__name__} has no {name}. Update {__file__}."
        setattr(module, name, SECONDS)


class Loader(SourceFileLoader):
    def exec_module(self, module):
        super().exec_module(module)
        extend(module)


class Finder:
    def find_spec(self, name, path, target=None):
        if name not in TIMEOUTS:
            return None
        spec = PathFinder.find_spec(name, path, target)
        spec.loader = Loader(name, spec.origin)
        return spec


sys.meta_path.insert(0, Finder())

# A process that comes from the fork server has already imported some of the modules.
for imported in TIMEOUTS.keys() & sys.modules.keys():
    extend(sys.modules[imported])
