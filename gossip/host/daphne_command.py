"""The `daphne` command as a full node, with our subclass of its server.

The command parses its arguments, imports the application, and then creates its server. During the
import we put its address into the settings, install the server of `daphne_server`, and schedule the
node's start in Twisted's reactor. Daphne and Twisted are imported within functions: other servers
import this module too.
"""

import asyncio
import os
from collections.abc import Callable, Coroutine, MutableMapping, Sequence
from typing import Any, Final

from gossip.core.errors import ConfigurationError
from gossip.host.launch import Launch, launch
from gossip.host.servers import server_internals

SHUTDOWN_GRACE: Final = 0.2
"""Seconds between the end of the node and that of the server."""


def prepare() -> None:
    """Set `PORT` and `HOST` to Daphne's address. Call this before the settings are loaded.

    Raises:
        SystemExit: The variables contradict the address, or this version of Daphne is unsupported.
    """
    try:
        server_internals.check(server_internals.DAPHNE)
        launch().settle(os.environ)
    except ConfigurationError as error:
        raise SystemExit(f"gossipnode: {error}") from None


def install() -> None:
    """Make the command use `GuardedServer`, or end it if the settings have changed its address.

    Call this while the command imports the application. Never call it in a host project.
    """
    from daphne.cli import CommandLineInterface

    from gossip.host.servers.daphne_server import GuardedServer

    # Compare the variables with the command line again, because the settings may have changed them
    # with `load_dotenv(override=True)`. A node that other machines can reach might then assume that
    # it listens only on the loopback interface.
    if launch().address:
        prepare()
    CommandLineInterface.server_class = GuardedServer


def with_reactor(main: Callable[[asyncio.Event], Coroutine[Any, Any, int | None]]) -> None:
    """Run a coroutine function for as long as Daphne serves.

    Its argument is set when the reactor is about to stop, which then waits for it. If it ends
    first, the reactor stops. Its result is the exit code of the process.
    """
    from twisted.internet import reactor
    from twisted.internet.defer import Deferred

    # Imported here, because it loads the node's servers, and every command imports this module.
    from gossip.host.process import force_exit_soon

    ending = asyncio.Event()

    def start() -> None:
        task = asyncio.ensure_future(main(ending))
        task.add_done_callback(ended)
        reactor.addSystemEventTrigger("before", "shutdown", stop, task)

    def stop(task: asyncio.Task[int | None]) -> Any:
        ending.set()
        return None if task.done() else Deferred.fromFuture(task)

    def ended(task: asyncio.Task[int | None]) -> None:
        code: int | None = 1
        try:
            code = task.result()
        finally:
            if not ending.is_set():
                # Daphne cancels all applications at once; let them send their last responses.
                reactor.callLater(SHUTDOWN_GRACE, reactor.stop)
                reactor.addSystemEventTrigger("after", "shutdown", force_exit_soon, code or 0)

    # Not `callWhenRunning`, which calls before the event loop runs.
    reactor.callLater(0, start)


def is_running() -> bool:
    """Return True if this process is the `daphne` command.

    The `asgi.py` of releases before 0.8 calls this function and `settle_address`, and an owner who
    has edited that file keeps it when upgrading.
    """
    return launch().command == "daphne"


def settle_address(environ: MutableMapping[str, str], arguments: Sequence[str]) -> None:
    """Make `PORT` and `HOST` agree with Daphne's arguments, for the `asgi.py` of older releases."""
    Launch("daphne", arguments).settle(environ)
