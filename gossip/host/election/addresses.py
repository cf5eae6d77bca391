"""Chooses the address that a worker with Redis listens on, and the address that it announces."""

from contextlib import suppress
from socket import AF_INET, AF_INET6, SOCK_DGRAM, socket

from gossip.conf import NodeSettings
from gossip.conf.redis_url import parse_redis_url
from gossip.core.errors import ConfigurationError
from gossip.utils.loopback import is_loopback

_EVERYWHERE = "0.0.0.0"  # noqa: S104  # callers must authenticate with a secret


def worker_hosts(settings: NodeSettings) -> tuple[str, str]:
    """Return the host that the worker listens on, and the host that it announces.

    Normally, both are the local address that this machine uses to reach Redis, since the other
    processes should be able to reach that address too. This function blocks, and can raise
    `ConfigurationError`.
    """
    if name := settings.worker_host:
        return _EVERYWHERE if _is_loopback_only_here(name, _route(name)) else name, name
    redis = parse_redis_url(settings.redis_url or "")
    if redis.path is not None:
        return "127.0.0.1", "127.0.0.1"
    for name, _ in redis.hosts:
        if (address := _route(name)) is None:
            continue
        # If Redis's host name resolves to a loopback address here, other machines couldn't reach us
        # at that address. A fixed worker port suggests that there are such machines, so in that
        # case listen on all interfaces and announce the host name.
        if settings.worker_port and _is_loopback_only_here(name, address):
            return _EVERYWHERE, name
        return address, address
    names = " or ".join(name for name, _ in redis.hosts)
    raise ConfigurationError(
        f"Can't resolve or find a route to {names}, the host in GOSSIP_REDIS_URL. Check its"
        " spelling, and this machine's DNS and network settings."
    )


def _is_loopback_only_here(name: str, address: str | None) -> bool:
    """Return True if an ordinary host name (unlike `localhost`) leads to a loopback address here.

    For example, Debian resolves the machine's own host name to 127.0.1.1.
    """
    return address is not None and is_loopback(address) and not is_loopback(name)


def _route(name: str) -> str | None:
    """Return the local address that this machine uses to reach a host, or None if it can't."""
    for family in AF_INET, AF_INET6:
        # Connecting a UDP socket sends no packets. It only looks up the route.
        with suppress(OSError), socket(family, SOCK_DGRAM) as probe:
            probe.connect((name, 1))
            return str(probe.getsockname()[0])
    return None
