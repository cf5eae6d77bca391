"""Resolves host names, and filters out the addresses that this node must not connect to.

Always connect to one of the returned addresses, never to the name. A second lookup could return a
different address that hasn't been checked.

Each lookup runs in its own daemon thread. The event loop's `getaddrinfo` would use the default
executor, which also renders the dashboard. With an unresponsive name server, lookups could occupy
all of that executor's threads.
"""

import asyncio
import ipaddress
import os
import re
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable
from errno import EADDRNOTAVAIL, EAFNOSUPPORT, ENETUNREACH
from typing import Any, Final, NamedTuple

from gossip.conf.parsers import HostRule
from gossip.core.members.addresses import embedded_ipv4, forbidden
from gossip.runtime.tasks import in_thread

MAX_PENDING: Final = 256
"""The limit on concurrent lookups. It is unlikely to be reached while the name servers respond."""
TIMEOUT: Final = 10.0
"""The lookup timeout in seconds.

It leaves time for a second name server, which the system tries after five seconds.
"""

_MAX_TEXT = 200
# Match at most three digits. The message can include text from the remote host, and `os.strerror`
# raises `OverflowError` for a huge number.
_ERRNO = re.compile(r"\[Errno (\d{1,3})\]")
# The errors that a machine without IPv6 reports for an IPv6 address. They say nothing about the
# remote host.
_LOCAL_ERRNOS = frozenset({EADDRNOTAVAIL, EAFNOSUPPORT, ENETUNREACH})
# OpenSSL's codes for a certificate whose issuer we do not trust.
_UNTRUSTED = frozenset({18, 19, 20, 21})

Address = ipaddress.IPv4Address | ipaddress.IPv6Address


def cause(error: Exception) -> str:
    """Describe a connection error briefly, without the details that vary between attempts."""
    if isinstance(error, ssl.SSLCertVerificationError):
        hint = "; its issuer isn't in GOSSIP_CA_FILE" if error.verify_code in _UNTRUSTED else ""
        return f"{error.verify_message}{hint}"
    if isinstance(error, ssl.SSLError) and error.reason:
        return f"TLS: {error.reason.lower().replace('_', ' ')}"
    if numbers := errnos(error):
        return "; ".join(sorted(os.strerror(number).lower() for number in numbers))
    if isinstance(error, socket.gaierror):
        return str(error.strerror).lower()
    # Truncate and sanitize the message, because it may contain data from the remote host.
    text = "".join(each if each.isprintable() else "?" for each in str(error)[:_MAX_TEXT])
    return text or "the other end broke off the connection"


def errnos(error: Exception) -> set[int]:
    """Return the errno values in an error's message, which may cover several addresses.

    Errors in `_LOCAL_ERRNOS` are left out, unless there are no others.
    """
    found = {int(number) for number in _ERRNO.findall(str(error))}
    return found - _LOCAL_ERRNOS or found


class Lookups:
    """Runs DNS lookups in threads, with at most one lookup in progress for each name.

    A lookup continues after its caller has timed out, and the next caller waits for the same
    lookup if it is still running. So a retry can succeed even if the system first has to try many
    unresponsive name servers.
    """

    def __init__(
        self,
        getaddrinfo: Callable[..., list[Any]] = socket.getaddrinfo,
        *,
        timeout: float = TIMEOUT,
    ) -> None:
        self._getaddrinfo = getaddrinfo
        self._timeout = timeout
        self._pending: dict[str, asyncio.Future[list[Any]]] = {}

    async def __call__(self, host: str) -> list[str]:
        """Return the distinct addresses of this name, in the system's order.

        Raises `OSError` or `UnicodeError` if the name can't be resolved, and `TimeoutError` if the
        lookup is too slow or too many are in progress.
        """
        if host not in self._pending:
            if len(self._pending) >= MAX_PENDING:
                raise TimeoutError
            started = in_thread(lambda: self._getaddrinfo(host, None, type=socket.SOCK_STREAM))
            self._pending[host] = started
            # Retrieve the exception here, since all callers may have timed out. asyncio would
            # otherwise log it as never retrieved.
            started.add_done_callback(lambda _: self._pending.pop(host).exception())
        lookup = self._pending[host]
        await asyncio.wait((lookup,), timeout=self._timeout)
        if not lookup.done():
            raise TimeoutError
        return list(dict.fromkeys(str(sockaddr[0]) for *_, sockaddr in lookup.result()))


class Candidates(NamedTuple):
    """The addresses of a name, in the resolver's order."""

    admitted: list[Address]
    refusals: list[str]
    """The reasons why addresses were filtered out, or why the name couldn't be resolved."""


class Resolver:
    """Resolves host names, and removes the addresses that the node must not connect to.

    An address is removed if `addresses.forbidden` rejects it (a link-local address, for example) or
    if it matches `deny`. If `allow` has any rules, the address must also match one of them.
    """

    def __init__(
        self,
        allow: Iterable[HostRule] = (),
        deny: Iterable[HostRule] = (),
        *,
        look_up: Callable[[str], Awaitable[list[str]]] | None = None,
    ) -> None:
        self._allow = tuple(allow)
        self._deny = tuple(deny)
        self._look_up = look_up or Lookups()

    async def __call__(self, host: str, *, loopback_allowed: bool) -> Candidates:
        """Resolve and filter `host`, which is either a lowercase host name or an IP address."""
        try:
            addresses = [_address(host)]
        except ValueError:
            try:
                addresses = [_address(text) for text in await self._look_up(host)]
            except TimeoutError:
                return Candidates([], ["no name server answers"])
            except UnicodeError:
                return Candidates([], ["no host name: a part of it is empty or too long"])
            except OSError as error:
                return Candidates([], [cause(error)])
        name = host.removesuffix(".")
        candidates = Candidates([], [])
        for address in addresses:
            refusal = self._refusal(name, address, loopback_allowed=loopback_allowed)
            if refusal is None:
                candidates.admitted.append(address)
            else:
                candidates.refusals.append(f"{address}: {refusal}")
        return candidates

    def _refusal(self, host: str, address: Address, *, loopback_allowed: bool) -> str | None:
        reason = forbidden(str(address), loopback_allowed=loopback_allowed)
        if reason is not None:
            return f"forbidden ({reason})"
        # A denied IPv4 network also covers its 6to4 and NAT64 addresses. An allowed one doesn't,
        # because those addresses lead through a gateway, possibly to a different host.
        forms = address, embedded_ipv4(address) or address
        if any(_matches(self._deny, host, form) for form in forms):
            return "in GOSSIP_DIAL_DENY"
        if self._allow and not _matches(self._allow, host, address):
            return "not in GOSSIP_DIAL_ALLOW"
        return None


def _address(text: str) -> Address:
    # Drop the scope ID, as in fe80::1%eth0. It is needed for link-local addresses, but those are
    # forbidden anyway.
    return ipaddress.ip_address(text.partition("%")[0])


def _matches(rules: Iterable[HostRule], host: str, address: Address) -> bool:
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    real = mapped or address
    return any(host == rule if isinstance(rule, str) else real in rule for rule in rules)
