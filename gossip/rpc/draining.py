"""Tells the worker that a web process is draining, so that the worker doesn't stop before it.

The web process keeps a connection open for as long as it drains. The worker therefore also notices
if that process is killed.
"""

import asyncio
from contextlib import suppress

from gossip.core.errors import Unavailable
from gossip.rpc import protocol
from gossip.rpc.client import RECONNECT_INTERVAL, RpcClient


async def keep_worker(client: RpcClient) -> None:
    """Ask whichever worker is active to keep running, until cancelled."""
    while True:
        with suppress(Unavailable):
            connection = await client.connect(protocol.DRAINING)
            try:
                await connection.wait_closed()
            finally:
                protocol.abort(connection)
        await asyncio.sleep(RECONNECT_INTERVAL)
