"""Connects to a name by trying its addresses concurrently (Happy Eyeballs, RFC 8305)."""

import ipaddress
import random
import socket
from collections.abc import Awaitable, Callable, Iterable
from errno import ECONNREFUSED
from typing import Final

from aiohappyeyeballs import start_connection

from gossip.core.errors import GossipError
from gossip.transport.resolver import Address, Candidates, cause, errnos

NEXT_AFTER: Final = 0.25
"""Seconds to wait for one address before also trying the next (RFC 8305, section 8)."""

_MAX_CAUSES = 3


class ConnectFailed(GossipError):
    """No connection to the host could be established.

    `refused` is True if connecting failed because nothing is listening on the port.
    """

    def __init__(self, causes: Iterable[str], *, refused: bool = False) -> None:
        # Sort the causes, so that the error message is the same in whichever order the addresses
        # were tried.
        different = sorted(set(causes))
        shown, others = different[:_MAX_CAUSES], different[_MAX_CAUSES:]
        if others:
            shown.append(f"and {len(others)} more causes")
        super().__init__("; ".join(shown))
        self.refused = refused


async def connect_first[T](
    found: Candidates, port: int, handshake: Callable[[socket.socket], Awaitable[T]]
) -> T:
    """Connect, and return the result of the first handshake that succeeds.

    `handshake` gets a connected socket and owns it. If it raises `OSError`, the other addresses are
    tried. Raises `ConnectFailed`.
    """
    causes = list(found.refusals)
    refused = not causes
    left = _shuffled(found.admitted)
    while left:
        try:
            connected = await start_connection(
                [_addrinfo(address, port) for address in left], happy_eyeballs_delay=NEXT_AFTER
            )
            left.remove(_peer(connected))
        except OSError as error:
            refused = refused and errnos(error) == {ECONNREFUSED}
            raise ConnectFailed([*causes, cause(error)], refused=refused) from error
        try:
            return await handshake(connected)
        except OSError as error:
            causes.append(cause(error))
            refused = False
    raise ConnectFailed(causes)


def _shuffled(addresses: list[Address]) -> list[Address]:
    """Shuffle the addresses within each IP version, with the system's preferred version first.

    One host name may resolve to many nodes. The system returns them in the same order every time,
    often with this node first. Shuffling lets repeated attempts reach different nodes.
    """
    shuffled = random.sample(addresses, len(addresses))
    return sorted(shuffled, key=lambda address: address.version != addresses[0].version)


def _addrinfo(address: Address, port: int) -> tuple[int, int, int, str, tuple[str, int]]:
    """Return the address in the form that `getaddrinfo` returns."""
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    return family, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (str(address), port)


def _peer(connected: socket.socket) -> Address:
    try:
        return ipaddress.ip_address(connected.getpeername()[0])
    except OSError:
        # The connection has already broken.
        connected.close()
        raise
