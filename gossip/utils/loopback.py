"""Recognizes loopback addresses and host names.

To find out whether a request comes from this machine, use `gossip.utils.client_identity` instead.
"""

import ipaddress
from functools import lru_cache


def is_loopback(host: str) -> bool:
    """Return whether a host, with or without brackets, is `localhost` or a loopback address."""
    bare = host.strip("[]").lower()
    return bare == "localhost" or is_loopback_address(bare)


@lru_cache(maxsize=256)
def is_loopback_address(text: str) -> bool:
    """Return whether this is a loopback address, perhaps an IPv4 address mapped into IPv6.

    Returns False for anything that isn't an IP address.
    """
    try:
        return ipaddress.ip_address(text).is_loopback
    except ValueError:
        return False
