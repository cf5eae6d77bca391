"""Chooses the HTTP proxy for the URL of a node from the environment.

httpx2 can read `HTTP_PROXY` and the related variables too, but it ignores IPv4 ranges in `NO_PROXY`
and raises an error for IPv6 ranges. The client therefore makes the choice itself, once for each
URL. It accepts the same forms of entry as httpx2, as well as ranges.
"""

import logging
import re
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Final
from urllib.request import getproxies

import httpx2

from gossip.utils.loopback import is_loopback

PROXY: Final = "gossipnode.proxy"
"""The name of a request extension that holds the URL of the request's proxy, or None."""

_ENTRY: Final = re.compile(
    r"(?:(?P<scheme>[a-z]+)://)?"
    r"(?P<host>(?:\[[^\]]+\]|\d+(?:\.\d+)*)(?:/\d+)?|\*?[\w.-]*)"
    r"(?::(?P<port>\d{1,5})?)?"
    # Like httpx2, ignore a trailing path. In an entry without a scheme, the path can't start with
    # a digit. That way, a mistyped range such as `10.0.0.0/8x` is reported as invalid.
    r"(?:/(?(scheme)|(?!\d)).*)?"
)
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}

_log = logging.getLogger("gossipnode.client")


def proxy_for(url: httpx2.URL) -> str | None:
    """Return the URL of the proxy to use for a node, or None to connect directly.

    Loopback addresses never use a proxy. If a proxy applies, this logs a warning for each invalid
    entry in `NO_PROXY`, because that entry may have been meant to exempt the node.
    """
    if is_loopback(url.host):
        return None
    proxies = getproxies()
    proxy = proxies.get(url.scheme) or proxies.get("all")
    if not proxy:
        return None
    invalid = []
    for entry in proxies.get("no", "").replace(",", " ").split():
        try:
            if _matches(entry.lower(), url):
                return None
        except ValueError:
            invalid.append(entry)
    for entry in invalid:
        _log.warning(
            "Ignoring %r in NO_PROXY, because it isn't a host name, an address or a range."
            " Correct or remove that entry.",
            entry,
        )
    return proxy if "://" in proxy else f"http://{proxy}"


def describe_server(request: httpx2.Request) -> str:
    """Return the origin of a request for an error message, and its proxy if it used one."""
    origin = f"{request.url.scheme}://{request.url.netloc.decode()}"
    if proxy := request.extensions.get(PROXY):
        # Show only the host and the port, because the proxy's URL can contain a password.
        return f"{origin} through the proxy {httpx2.URL(proxy).netloc.decode()}"
    return origin


def with_proxy_advice(hint: str, request: httpx2.Request) -> str:
    """Return the hint, extended to say how to bypass the proxy if the request used one."""
    if not request.extensions.get(PROXY):
        return hint
    return f"{hint} To connect without the proxy, add {request.url.host} to NO_PROXY."


def _matches(entry: str, url: httpx2.URL) -> bool:
    """Return whether an entry of `NO_PROXY` exempts the URL. Raises `ValueError` if invalid."""
    # First try the whole entry as an IP address or range, so that the end of an IPv6 address such
    # as `fd00::5` isn't mistaken for a port.
    with suppress(ValueError):
        return _contains(ip_network(entry, strict=False), url.host)
    parts = _ENTRY.fullmatch(entry)
    if parts is None or not (parts["scheme"] or parts["host"]):
        raise ValueError(entry)
    scheme, pattern, port = parts.group("scheme", "host", "port")
    return (
        _matches_host(pattern, url.host, include_subdomains=scheme is None)
        and scheme in {None, "all", url.scheme}
        and (port is None or int(port) == (url.port or _DEFAULT_PORTS[url.scheme]))
    )


def _matches_host(pattern: str, host: str, *, include_subdomains: bool) -> bool:
    if pattern in {"", "*"}:
        return True
    if pattern.startswith("[") or "/" in pattern:
        return _contains(ip_network(re.sub(r"[\[\]]", "", pattern), strict=False), host)
    name, host = _normalize_name(pattern.removeprefix("*")), _normalize_name(host)
    if name.startswith("."):
        return host.endswith(name)
    include_subdomains = include_subdomains or pattern.startswith("*")
    return host == name or (include_subdomains and host.endswith(f".{name}"))


def _normalize_name(name: str) -> str:
    """Return a host name without its trailing dot, and with international labels in Punycode."""
    return ".".join(
        label if label.isascii() else f"xn--{label.encode('punycode').decode()}"
        for label in name.removesuffix(".").split(".")
    )


def _contains(network: IPv4Network | IPv6Network, host: str) -> bool:
    """Return whether the host is an address in the network. Host names are not resolved."""
    try:
        address = ip_address(host)
    except ValueError:
        return False
    mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return address in network or (mapped is not None and mapped in network)
