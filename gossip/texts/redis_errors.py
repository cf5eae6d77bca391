"""Puts the errors of the Redis client into words, so that all users of Redis report them alike."""

import re
from typing import Final

from gossip.texts.redaction import HIDDEN

MAX_ERROR_LENGTH: Final = 300
"""The number of characters of the library's error text that are logged."""

_START: Final = "Start Redis, or correct GOSSIP_REDIS_URL."
_LOGIN: Final = "Correct the user name and password in GOSSIP_REDIS_URL."
_CAUSES: Final = {
    "Error 111|Errno 111|refused": ("connection refused", _START),
    "Err(or|no) 1(01|13)": ("no route to its machine", "Check the network and GOSSIP_REDIS_URL."),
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


def explain(error: BaseException, *, quote: bool = True) -> tuple[str, str]:
    """Return the cause of a Redis error, which contains no address, and a remedy.

    The cause of an unknown error is the start of its text or, if `quote` is false, its type.
    """
    text = f"{type(error).__name__}: {_text_of(error)}"
    found = (words for pattern, words in _CAUSES.items() if re.search(pattern, text))
    unknown = _text_of(error)[:100].rstrip(".") if quote else type(error).__name__
    return next(found, (unknown, "Check the Redis server's log."))


def library_text(error: BaseException, passwords: tuple[str, ...]) -> str:
    """Return the library's own text of an error, shortened and without these passwords."""
    text = f"{type(error).__name__}: {_text_of(error)}".removesuffix(": ")
    # Replace the longest first, because one password may contain another.
    forms = {form for each in passwords for form in (each, repr(each)[1:-1])}
    for form in sorted(forms, key=len, reverse=True):
        text = text.replace(form, HIDDEN)
    # A site's own channel layer may have a password that the node doesn't know.
    return re.sub(r"password=[^,)]+", f"password={HIDDEN}", text)[:MAX_ERROR_LENGTH]


def _text_of(error: BaseException) -> str:
    """Return the text of an error without the parts that may contain a password.

    Redis repeats the first 128 characters of the arguments of an unknown command, such as a
    disabled `AUTH`. A password that was cut there can't be found and replaced, so drop them all.

    In `MasterNotFoundError`, redis-py lists all the options of each Sentinel's connection before
    the reason why that Sentinel failed. Keep only the address, so that the reason fits in the log.
    """
    text = str(error).partition(", with args beginning with")[0]
    return re.sub(r"<redis\..*?\)>\)>\)>", _sentinel_name, text)


def _sentinel_name(client: re.Match[str]) -> str:
    return "Sentinel " + ":".join(re.findall(r"[(,](?:host|port)=([^,)]+)", client[0]))
