"""Checks whether a client is on this machine, and is not a proxy that forwards for others.

This decides who may write without a token, and which peers may announce a loopback address.
"""

import ipaddress
from collections.abc import Iterable
from functools import lru_cache

_PREFIX = "x-forwarded-"
_NAMES = frozenset({"forwarded", "via", "x-real-ip"})


def is_loopback(host: str) -> bool:
    """Return whether a host, with or without brackets, is `localhost` or a loopback address."""
    bare = host.strip("[]").lower()
    return bare == "localhost" or is_loopback_address(bare)


@lru_cache(maxsize=256)
def is_loopback_address(text: str) -> bool:
    """Return whether this is a loopback address, perhaps an IPv4 address mapped into IPv6.

    Returns False for anything that isn't an IP address. For example, a client on a Unix socket is
    assumed to be a proxy.
    """
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return False
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return (mapped or address).is_loopback


def is_forwarded(headers: Iterable[str]) -> bool:
    """Return True if any of these header names indicates a proxy. The check is case-insensitive."""
    names = (name.lower() for name in headers)
    return any(name in _NAMES or name.startswith(_PREFIX) for name in names)
