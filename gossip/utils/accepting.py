"""Prepares an asyncio server for closing."""

import asyncio


async def stop_accepting(server: asyncio.Server) -> None:
    """Stop accepting connections, and wait until the accepted ones have reached their protocols.

    asyncio creates a connection's transport one iteration of the event loop after accepting it, and
    calls `connection_made` in the next. If the server closes before the transport exists, the
    socket stays open, and the transport's destructor prints a traceback.
    """
    for listening in server.sockets:
        server.get_loop().remove_reader(listening.fileno())
    for _ in range(2):
        await asyncio.sleep(0)
