"""Holds a new node in its initial sync for as long as a test needs, up to a minute."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from tests.support.clients.node_client import Peer, dialed
from tests.support.network.closed_port import CLOSED
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually


@contextmanager
def catching_up(newcomer: NodeProcess, source: NodeProcess) -> Iterator[None]:
    """Start a node that can't finish its initial sync from `source` until the block ends.

    The source is paused, so the new node would normally give up and start its own cluster. To
    prevent that, a fake legacy node joins it, and advertises an HTTP API from which no data can be
    downloaded. The caller must stop the new node.
    """
    newcomer.settings["GOSSIP_BOOTSTRAP_PEERS"] = source.url
    with ExitStack() as stack:

        def connected() -> Peer | None:
            with suppress(OSError):
                return stack.enter_context(dialed(newcomer.port, "legacy"))
            return None

        source.pause()
        stack.callback(source.resume)
        newcomer.start()
        legacy = eventually(connected)
        legacy.send("join", {"nodeId": "legacy", "apiEndpoint": f"http://127.0.0.1:{CLOSED}"})
        yield
