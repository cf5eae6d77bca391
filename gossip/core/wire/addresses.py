"""Which endpoints and addresses a node may dial, whatever their source."""

import ipaddress
import re
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import SplitResult, urlsplit

from gossip.core.limits import Limits

_DEFAULT_PORTS = {"http": 80, "ws": 80, "https": 443, "wss": 443}

# Cloud metadata services that are not link-local: AWS and others over IPv6, Alibaba, Oracle.
_METADATA = frozenset(
    ipaddress.ip_address(address) for address in ("fd00:ec2::254", "100.100.100.200", "192.0.0.192")
)


# White space, characters that a URL may not have, and those that parsers read in different ways.
# `@` ends credentials.
_unsafe = re.compile(r'[\x00-\x20"\\<>^`{|}@\x7f]').search
_final_dot = re.compile(r"\.(?=(:\d*)?$)")


def gossip_url(text: object, limits: Limits) -> str | None:
    """Return a valid gossip endpoint unchanged, or None.

    It needs `ws` or `wss`, a host, and a path that ends in `/ws`. It may have no credentials, query
    or fragment, nor anything that URL parsers read in different ways.
    """
    parts = _split(text, limits)
    if parts is None or parts.scheme not in ("ws", "wss") or not parts.path.endswith("/ws"):
        return None
    return str(text)


def api_url(text: object, limits: Limits) -> str | None:
    """Return an HTTP origin (with an optional path prefix) unchanged, or None."""
    parts = _split(text, limits)
    return None if parts is None or parts.scheme not in ("http", "https") else str(text)


def http_url(url: str) -> str:
    """The HTTP URL beside a gossip endpoint: nodes serve both at the same place."""
    parts = urlsplit(url)
    scheme = "https" if parts.scheme == "wss" else "http"
    return f"{scheme}://{parts.netloc}{parts.path.removesuffix('/ws')}"


class Place(NamedTuple):
    """Where a URL leads: equal for all spellings of it."""

    scheme: str
    host: str
    """In lower case, without the final dot that only name servers need."""
    port: int
    path: str


def place(url: str) -> Place:
    """Split a URL that `gossip_url` or `api_url` accepted."""
    parts = urlsplit(url)
    host = (parts.hostname or "").removesuffix(".")
    return Place(parts.scheme, host, parts.port or _DEFAULT_PORTS[parts.scheme], parts.path)


def node_place(url: str) -> Place:
    """Like `place`, but the usual names of this machine are equal."""
    found = place(url)
    return found._replace(host="localhost") if found.host in ("127.0.0.1", "::1") else found


def without_final_dot(url: str) -> str:
    """The URL without its host's final dot, which no certificate has and few servers expect."""
    netloc = urlsplit(url).netloc
    return url.replace(netloc, _final_dot.sub("", netloc), 1)


def forbidden(address: str, *, loopback_allowed: bool) -> str | None:
    """Why this IP address must not be dialed; None if it may be.

    IPv4 addresses wrapped in IPv6 are judged as IPv4 addresses.
    """
    ip = ipaddress.ip_address(address.partition("%")[0])
    wrapped = ip.ipv4_mapped or ip.sixtofour if isinstance(ip, ipaddress.IPv6Address) else None
    ip = wrapped or ip
    if ip in _METADATA:
        return "metadata"
    if ip.is_link_local:
        return "link-local"
    if ip.is_multicast or ip.is_unspecified or ip == ipaddress.ip_address("255.255.255.255"):
        return "not-unicast"
    if ip.is_loopback and not loopback_allowed:
        return "loopback"
    return None


@lru_cache(maxsize=4_096)
def names_loopback(url: str) -> bool:
    """Whether the host of this URL is a loopback name or address."""
    host = (urlsplit(url).hostname or "").removesuffix(".")
    if host == "localhost" or host.endswith(".localhost"):
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _split(text: object, limits: Limits) -> SplitResult | None:
    if not isinstance(text, str) or not text.isascii() or len(text) > limits.text:
        return None
    if _unsafe(text):
        return None
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError:
        return None
    if not parts.hostname or port == 0 or "?" in text or "#" in text:
        return None
    return parts
