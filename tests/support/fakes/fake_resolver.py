"""A fake DNS resolver, and an address at which connection attempts hang."""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from gossip.transport.resolver import Resolver
from tests.support.fakes.loop_clock import advance_clock


def leading_to(*addresses: str, after: float = 0.0) -> Resolver:
    """A resolver that answers every name with these addresses.

    Each lookup advances the event loop's clock by `after` seconds.
    """

    async def look_up(host: str) -> list[str]:
        advance_clock(after)
        await asyncio.sleep(0)
        return list(addresses)

    return Resolver(look_up=look_up)


@contextmanager
def silent(address: str, port: int) -> Iterator[None]:
    """Make connection attempts to this address hang, as if a firewall dropped the packets.

    This fills the accept queue of a listening socket, so the kernel ignores further attempts.
    """
    with ExitStack() as held:
        listener = held.enter_context(socket.socket())
        listener.bind((address, port))
        listener.listen(0)
        first = held.enter_context(socket.socket())
        first.connect((address, port))
        yield
