"""The `daphne` command as a full node, with our subclass of its server.

The command parses its arguments, imports the application, and then creates its server. During the
import we put its address into the settings, install the server of `daphne_server`, and schedule the
node's start in Twisted's reactor. Daphne and Twisted are imported within functions: other servers
import this module too.
"""

import asyncio
import os
import sys
from argparse import Namespace
from collections.abc import Callable, Coroutine, MutableMapping, Sequence
from typing import Any, Final

from gossip.conf import data_dir
from gossip.core.errors import ConfigurationError

SHUTDOWN_GRACE: Final = 0.2
"""Seconds between the end of the node and that of the server."""


def install() -> None:
    """Make the command use `GuardedServer`, or end it if the settings have changed its address.

    Call this while the command imports the application. Never call it in a host project.
    """
    from daphne.cli import CommandLineInterface

    from gossip.host.daphne_server import GuardedServer

    try:
        # After `load_dotenv(override=True)`, an exposed node might believe that it is on loopback.
        if address(sys.argv[1:]):
            settle_address(os.environ, sys.argv[1:])
    except ConfigurationError as error:
        raise SystemExit(f"gossipnode: {error}") from None
    CommandLineInterface.server_class = GuardedServer


def is_running() -> bool:
    """Whether the `daphne` command runs in this process."""
    return "daphne.cli" in sys.modules


def may_share_port() -> bool:
    """Whether this is a `daphne` whose `PORT` may be that of a supervisor or a proxy."""
    return is_running() and address(sys.argv[1:]) is None


def settle_address(environ: MutableMapping[str, str], arguments: Sequence[str]) -> None:
    """Set `PORT` and `HOST` to the address that the command will listen on.

    A command that was given no port also gets the data directory of `manage.py`.

    Raises `ConfigurationError` if they name another address, or if they are not set and the
    arguments do not give the address.
    """
    bound = address(arguments)
    if bound is None:
        missing = [name for name in ("PORT", "HOST") if not environ.get(name)]
        if missing:
            raise ConfigurationError(
                f"{' and '.join(missing)} must be set to what daphne listens on, because -u, --fd"
                " and -e do not say it"
            )
        return
    port_given = environ.get("PORT") or _parsed(arguments).port is not None
    for name, value in bound.items():
        given = environ.get(name)
        if given and _plain(given) != _plain(value):
            raise ConfigurationError(
                f"{name}={given} differs from what daphne will bind, {value}: have"
                f" {'-p' if name == 'PORT' else '-b'} say the same, or unset {name}"
            )
        environ[name] = given or value
    if not port_given:
        data_dir.share_in(environ)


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


def address(arguments: Sequence[str]) -> dict[str, str] | None:
    """Return `PORT` and `HOST` as the command will bind them; None if not one TCP address."""
    from daphne.cli import DEFAULT_HOST, DEFAULT_PORT

    options = _parsed(arguments)
    if options.unix_socket or options.file_descriptor is not None or options.socket_strings:
        return None
    port = DEFAULT_PORT if options.port is None else options.port
    return {"PORT": str(port), "HOST": _plain(options.host or DEFAULT_HOST)}


def _parsed(arguments: Sequence[str]) -> Namespace:
    from daphne.cli import CommandLineInterface

    options: Namespace = CommandLineInterface().parser.parse_args(list(arguments))
    return options


def _plain(address: str) -> str:
    bare = address.strip().strip("[]").lower()
    return "127.0.0.1" if bare == "localhost" else bare
