"""Keeps a new node catching up for as long as a test needs, up to a minute."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from tests.support.client import Peer, dialed
from tests.support.nowhere import CLOSED
from tests.support.process import NodeProcess
from tests.support.waiting import eventually


@contextmanager
def catching_up(newcomer: NodeProcess, source: NodeProcess) -> Iterator[None]:
    """Start a node that gets the state of `source` only after the block. The caller stops it.

    The source is paused, so the newcomer would soon give up and found its own cluster. To prevent
    that, a legacy node joins it, and the newcomer cannot fetch that node's state.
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
        legacy = eventually(connected, within=60)
        legacy.send("join", {"nodeId": "legacy", "apiEndpoint": f"http://127.0.0.1:{CLOSED}"})
        yield
