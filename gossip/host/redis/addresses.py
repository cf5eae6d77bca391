"""Where the worker of a node with Redis listens, and which address it announces."""

from contextlib import suppress
from socket import AF_INET, AF_INET6, SOCK_DGRAM, socket

from gossip.conf import NodeSettings
from gossip.conf.redis_url import parse_redis_url
from gossip.core.errors import ConfigurationError
from gossip.utils.loopback import is_loopback

_EVERYWHERE = "0.0.0.0"  # noqa: S104  # callers must know a secret


def worker_hosts(settings: NodeSettings) -> tuple[str, str]:
    """Return the host to listen on, and the one to announce. Blocks; raises `ConfigurationError`.

    By default both are the address of this machine towards Redis, where the other processes reach
    it too.
    """
    if name := settings.worker_host:
        return _EVERYWHERE if _is_loopback_only_here(name, _route(name)) else name, name
    redis = parse_redis_url(settings.redis_url or "")
    if redis.path is not None:
        return "127.0.0.1", "127.0.0.1"
    for name, _ in redis.hosts:
        if (address := _route(name)) is None:
            continue
        # Several machines need a fixed port. Redis runs on this one, so its name leads here.
        if settings.worker_port and _is_loopback_only_here(name, address):
            return _EVERYWHERE, name
        return address, address
    raise ConfigurationError("no name in GOSSIP_REDIS_URL leads anywhere")


def _is_loopback_only_here(name: str, address: str | None) -> bool:
    """Whether this is the name of this machine, which Debian resolves to 127.0.1.1."""
    return address is not None and is_loopback(address) and not is_loopback(name)


def _route(name: str) -> str | None:
    """Return the address from which this machine reaches that one, if it does."""
    for family in AF_INET, AF_INET6:
        # To connect a datagram socket sends nothing: it only looks up the route.
        with suppress(OSError), socket(family, SOCK_DGRAM) as probe:
            probe.connect((name, 1))
            return str(probe.getsockname()[0])
    return None
