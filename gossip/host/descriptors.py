"""File descriptors: every socket takes one. Without a free one, a node cannot accept or dial."""

import resource
from typing import Final

from gossip.core.limits import Limits
from gossip.runtime.watchers import WATCHERS
from gossip.utils.log import get_logger

SOCKETS: Final = 3_000
"""Accepted sockets, HTTP and WebSocket: a third each for links, watchers and other clients."""
BACKLOG: Final = 512
"""Connections that the kernel may queue. asyncio accepts them all before the cap closes any, so
they must fit into the spare descriptors."""
OTHERS: Final = Limits().links + WATCHERS + 52
"""Descriptors for links that we dial, for watches between our processes, and for some 30 files."""

_log = get_logger()


def accepted_sockets(wanted: int) -> int:
    """Raise the process's limit for this many accepted sockets; return how many it allows.

    They get at least two thirds of the limit. If the limit stays too low, the log has a warning.
    """
    needed = wanted + OTHERS
    limit = raise_limit(needed)
    if limit < needed:
        _log.warning("few_descriptors", limit=limit, wanted=needed, remedy="raise `ulimit -n`")
    return min(wanted, limit - min(OTHERS, limit // 3))


def raise_limit(needed: int = SOCKETS + OTHERS) -> int:
    """Raise the soft limit to `needed`, as far as the hard limit allows; never lower it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= needed:
        return needed
    raised = needed if hard == resource.RLIM_INFINITY else min(needed, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (raised, hard))
    return raised
