"""Resolves host names, and filters their addresses by the dial rules.

Always connect to one of these addresses, never to the name: a second look-up could return another.

Look-ups run in threads that nothing else waits for. The event loop has `getaddrinfo` too, but runs
it in its default executor, which pages and logins also use: ten names and a silent name server
would block it for half a minute.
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
from gossip.core.wire.addresses import forbidden
from gossip.runtime.tasks import in_thread

MAX_PENDING: Final = 256
"""Names that may be looked up at once. There are more only if the name servers are silent."""
TIMEOUT: Final = 10.0
"""Seconds to wait for a result: the system asks a second name server after five."""

_MAX_TEXT = 200
_ERRNO = re.compile(r"\[Errno (\d+)\]")
# Errors of a machine without IPv6 for such an address. They say nothing about the other end.
_LOCAL_ERRNOS = frozenset({EADDRNOTAVAIL, EAFNOSUPPORT, ENETUNREACH})
# OpenSSL's codes for a certificate whose issuer we do not trust.
_UNTRUSTED = frozenset({18, 19, 20, 21})

Address = ipaddress.IPv4Address | ipaddress.IPv6Address


def cause(error: Exception) -> str:
    """Return the system's or the library's text, without parts that differ between tries."""
    if isinstance(error, ssl.SSLCertVerificationError):
        hint = "; GOSSIP_CA_FILE can name its authority" if error.verify_code in _UNTRUSTED else ""
        return f"{error.verify_message}{hint}"
    if isinstance(error, ssl.SSLError) and error.reason:
        return f"TLS: {error.reason.lower().replace('_', ' ')}"
    if numbers := errnos(error):
        return "; ".join(sorted(os.strerror(number).lower() for number in numbers))
    if isinstance(error, socket.gaierror):
        return str(error.strerror).lower()
    # The text may contain what the other end sent.
    text = "".join(each if each.isprintable() else "?" for each in str(error)[:_MAX_TEXT])
    return text or "the other end broke off the connection"


def errnos(error: Exception) -> set[int]:
    """Return the error numbers in the text, which joins the errors of several addresses."""
    found = {int(number) for number in _ERRNO.findall(str(error))}
    return found - _LOCAL_ERRNOS or found


class Lookups:
    """Runs look-ups, one at a time for each name.

    A look-up goes on when nobody waits for it any more, and the next caller gets its result. So a
    name is found in the end, however many silent name servers there are.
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
        """Return the addresses of this name, each once, in the system's order.

        Raises `OSError` or `UnicodeError` if it has none, and `TimeoutError`.
        """
        if host not in self._pending:
            if len(self._pending) >= MAX_PENDING:
                raise TimeoutError
            started = in_thread(lambda: self._getaddrinfo(host, None, type=socket.SOCK_STREAM))
            self._pending[host] = started
            # Nobody may wait any more; asyncio logs errors that nobody retrieves.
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
    """Why each of the other addresses is refused, or why the name has none."""


class Resolver:
    """Looks names up, and filters by `addresses.forbidden` and by the operator's lists.

    An empty `allow` admits everything; `deny` wins over `allow`.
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
        """Resolve a host name in lower case, or an address, which needs no look-up."""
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
        if _matches(self._deny, host, address):
            return "in GOSSIP_DIAL_DENY"
        if self._allow and not _matches(self._allow, host, address):
            return "not in GOSSIP_DIAL_ALLOW"
        return None


def _address(text: str) -> Address:
    # A scope id, as in fe80::1%eth0, is only for link-local addresses, which are forbidden.
    return ipaddress.ip_address(text.partition("%")[0])


def _matches(rules: Iterable[HostRule], host: str, address: Address) -> bool:
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    real = mapped or address
    return any(host == rule if isinstance(rule, str) else real in rule for rule in rules)
