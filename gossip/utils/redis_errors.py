"""Puts the errors of the Redis client into words, so that all users of Redis report them alike."""

import re
from typing import Final

from gossip.utils.log import Outage

_START: Final = "Start Redis, or correct GOSSIP_REDIS_URL."
_LOGIN: Final = "Correct the user name and password in GOSSIP_REDIS_URL."
_CAUSES: Final = {
    "Error 111|refused|Connect call failed": ("connection refused", _START),
    "No such file": ("its socket doesn't exist", _START),
    "Error -|nodename": ("unknown host name", "Correct GOSSIP_REDIS_URL."),
    "invalid (username-)?password|WRONGPASS|without any password": ("wrong password", _LOGIN),
    "Authentication|NOAUTH|unauthenticated": ("Redis requires a password", _LOGIN),
    "NoPermission|Error 13 ": ("permission denied", "Give this user access to Redis."),
    "MovedError": ("it is a Redis Cluster", "Use a single Redis, or Sentinel."),
    "OOM|maxmemory": ("Redis is out of memory", "Free some memory, or raise `maxmemory`."),
    "MISCONF": ("Redis can't save its snapshot", "Free some space on its disk."),
    "NOREPLICAS": ("Redis has too few replicas to accept writes", "Start its replica."),
    "READONLY|ReadOnly": ("Redis is a read-only replica", "Use the address of the primary."),
    "mismatch": ("its certificate is for another host name", "Use that name in GOSSIP_REDIS_URL."),
    "VERIFY_FAILED": ("its certificate isn't trusted", "Add ssl_ca_certs to GOSSIP_REDIS_URL."),
    "SSL": ("TLS failed", "If Redis doesn't use TLS, start GOSSIP_REDIS_URL with redis://."),
    "MasterNotFound": ("no Sentinel knows a primary", _START),
    "Timeout|did not answer": ("no response", "Check that Redis is running and reachable."),
    "ConnectionError|OSError": ("the connection failed", _START),
}
"""Maps a regular expression for an error's type and text to its cause and its likeliest remedy."""


def explain(error: BaseException) -> tuple[str, str]:
    """Return the cause of a Redis error, which contains no address, and a remedy."""
    if hasattr(error, "caused_by"):
        # This is our own `RedisUnavailable`, which wraps the library's error.
        error = error.__cause__ or error
    text = f"{type(error).__name__}: {error}"
    found = (words for pattern, words in _CAUSES.items() if re.search(pattern, text))
    return next(found, (str(error)[:100].rstrip("."), "Check the log of Redis."))


class RedisOutage(Outage):
    """An outage of the node's Redis. A terminal shows overlapping outages as one.

    If `address` is empty, the server isn't the node's Redis, and this is an ordinary `Outage`. So
    is a failure that is passed as a string instead of an exception.
    """

    def __init__(self, name: str, address: str, *, in_worker: bool = False) -> None:
        super().__init__(name)
        self._address = address
        self.in_worker = in_worker

    def begin(self, error: object, **fields: object) -> None:
        if self._address and isinstance(error, Exception):
            cause, remedy = explain(error)
            effect = (
                "Reads and writes still work, but no standby can take over."
                if self.in_worker
                else "Writes fail unless a worker is already running."
            )
            error = f"Can't use Redis at {self._address} ({cause}). {effect} {remedy}"
            fields["redis"] = self._address
        super().begin(error, **fields)
