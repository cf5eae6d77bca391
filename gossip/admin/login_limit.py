"""The limit on failed logins to the admin of a standalone node.

`gossip.utils.client_identity` decides whose attempt a login is:

- Behind a proxy on the node's machine, whether it connects through TCP or a Unix socket, the client
  is the last address in `X-Forwarded-For`, which is the one that the proxy added.
- A proxy on another machine counts as one client, even with Daphne's `--proxy-headers` option,
  unless it is listed in uvicorn's `--forwarded-allow-ips`.
- Behind several proxies, the last address belongs to a proxy, so all clients share one limit. To
  avoid that, the last proxy must send the client's address, as with nginx's `set_real_ip_from`.
"""

import threading
import time
from collections import OrderedDict, deque
from collections.abc import Callable
from contextlib import suppress
from ipaddress import IPv6Address, ip_address, ip_network
from math import ceil
from typing import Final, NamedTuple

MAX_ATTEMPTS: Final = 10
"""The number of failed logins that one address may make within `WINDOW` seconds.

This is an estimate: users who mistype need fewer attempts, and attackers need many more.
"""
MAX_PROXY_ATTEMPTS: Final = 100
"""The maximum total number of failed logins through one proxy within `WINDOW` seconds.

This second limit is needed because a proxy may let a client forge its address, and so bypass the
per-address limit, `MAX_ATTEMPTS`.
"""
WINDOW: Final = 300.0
"""The number of seconds for which a failed login counts."""
MAX_ADDRESSES: Final = 10_000
"""How many addresses are remembered. The one whose last counted attempt is oldest is dropped."""


class TooManyAttempts(Exception):
    """A login was refused because too many logins from this client or its proxy have failed.

    The refused attempt doesn't count as another failure.
    """

    def __init__(self, retry_after: int) -> None:
        super().__init__(f"try again in {retry_after} s")
        self.retry_after = retry_after


class Attempt(NamedTuple):
    """A login attempt that has been counted."""

    client: str
    proxy: str
    time: float


class LoginLimit:
    """Counts the login attempts in this process. It is safe to use from several threads.

    Every attempt counts as a failure from the start, and the caller calls `take_back()` if the
    password was correct. Checking a password is slow, so counting only after the check would let
    any number of simultaneous attempts pass the limit.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._clients = _AttemptLog(MAX_ATTEMPTS)
        self._proxies = _AttemptLog(MAX_PROXY_ATTEMPTS)

    def count(self, client: str, proxy: str) -> Attempt:
        """Count an attempt. Call this before checking the password.

        Args:
            client: The address of the client.
            proxy: The address that connected to the server. Without a proxy, it is the client's.

        Raises:
            TooManyAttempts: Too many logins have failed. Refuse this one without checking the
                password.
        """
        client, proxy = _network(client), _network(proxy)
        with self._lock:
            now = self._clock()
            if wait := max(self._clients.wait(client, now), self._proxies.wait(proxy, now)):
                raise TooManyAttempts(ceil(wait))
            self._clients.add(client, now)
            self._proxies.add(proxy, now)
        return Attempt(client, proxy, now)

    def take_back(self, attempt: Attempt) -> None:
        """Stop counting an attempt that has succeeded.

        All other attempts still count. Otherwise, a user could guess the passwords of other users
        without a limit, by logging in to their own account between guesses.
        """
        with self._lock:
            self._clients.remove(attempt.client, attempt.time)
            self._proxies.remove(attempt.proxy, attempt.time)


class _AttemptLog:
    """The times of the latest attempts from each network."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._times: OrderedDict[str, deque[float]] = OrderedDict()

    def wait(self, network: str, now: float) -> float:
        """Return the seconds until this network may try again, or 0 if it may try now."""
        times = self._times.get(network, deque())
        return max(0.0, times[0] + WINDOW - now) if len(times) == self._limit else 0.0

    def add(self, network: str, now: float) -> None:
        self._times.setdefault(network, deque(maxlen=self._limit)).append(now)
        self._times.move_to_end(network)
        if len(self._times) > MAX_ADDRESSES:
            self._times.popitem(last=False)

    def remove(self, network: str, added: float) -> None:
        # The attempt may already be gone. Only a limited number of attempts and addresses are kept,
        # so newer ones may have replaced it while the password was being checked.
        with suppress(KeyError, ValueError):
            self._times[network].remove(added)


def _network(address: str) -> str:
    """Return the key under which an address is counted: an IPv4 address, or an IPv6 /64 network.

    One IPv6 subscriber controls a whole /64 network, and could otherwise keep changing addresses.
    """
    try:
        parsed = ip_address(address)
    except ValueError:
        return address
    if not isinstance(parsed, IPv6Address):
        return address
    # A socket that listens on `::` reports IPv4 clients as `::ffff:a.b.c.d`. Those addresses are
    # all in the same /64 network, so count each by its IPv4 address instead.
    return str(parsed.ipv4_mapped or ip_network((address, 64), strict=False))
