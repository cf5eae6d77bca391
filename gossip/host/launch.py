"""Which command runs in this process, and where it will listen. Only this module reads `argv`.

The settings need the address before the command has parsed it. In a site, `runserver` is a full
node only if Daphne serves in it (`"daphne"` in `INSTALLED_APPS`).
"""

import sys
from collections.abc import Mapping, MutableMapping, Sequence
from enum import Enum, auto
from itertools import pairwise
from typing import Final, NamedTuple

from gossip.conf import data_dir
from gossip.conf.fields import text_of
from gossip.core.errors import ConfigurationError

_WITH_VALUE: Final = frozenset(
    {
        *("-v", "--verbosity", "--settings", "--pythonpath"),
        *("--http_timeout", "--websocket_handshake_timeout"),
    }
)
"""Options of `runserver` that take the next word. Its own parser needs apps, which are not loaded
yet."""


class Role(Enum):
    """The kind of process that takes part in a node. Each entry point chooses its own role."""

    SERVER = auto()
    """`rungossip`, which is the only process on its port."""
    WEB = auto()
    """The `daphne` or `runserver` command of a standalone node.

    It is the only process on its port too, but people often start `rungossip` next to it.
    """
    SIBLING = auto()
    """A process of a server such as uvicorn, which may run several processes on one port."""
    IN_SITE = auto()
    """A process of a site's own server, which the node must not disturb."""
    WORKER = auto()
    """`rungossip --no-web`, which has no port."""
    DEVELOPMENT = auto()
    """A process in which a write has started a node. See `gossip.host.development`.

    The node has no port and no peers, and stops when any other process wants to run it.
    """

    @property
    def has_port(self) -> bool:
        """Whether the process serves the node's clients and peers."""
        return self not in {Role.WORKER, Role.DEVELOPMENT}

    @property
    def is_guest(self) -> bool:
        """Whether the process belongs to a site.

        The node doesn't change the resource limits or the garbage collector of such a process.
        """
        return self in {Role.IN_SITE, Role.DEVELOPMENT}


class Launch(NamedTuple):
    """A command. Its mappings have `PORT` and `HOST`, as far as it knows them."""

    command: str
    typed: Mapping[str, str] = {}
    defaults: Mapping[str, str] = {}

    @property
    def address(self) -> dict[str, str]:
        """Where it will listen; empty if that is not one TCP address, or it does not say."""
        return {**self.defaults, **self.typed}

    def settle(self, environ: MutableMapping[str, str]) -> None:
        """Set the address of a standalone node, and without a port the directory of `manage.py`.

        Raises `ConfigurationError` if the variables contradict the command, or nothing says it.
        """
        unset = [name for name in ("PORT", "HOST") if not text_of(environ, name)]
        if unset and not self.address:
            raise ConfigurationError(
                f"{' and '.join(unset)} must be set to what daphne listens on, because -u, --fd"
                " and -e do not say it"
            )
        # Our `runserver` listens where the variables say, but Daphne does not read them.
        for name, value in (self.address if self.command == "daphne" else self.typed).items():
            if name not in unset and _plain(given := text_of(environ, name)) != _plain(value):
                option = {"PORT": "-p", "HOST": "-b"}[name] if self.command == "daphne" else "it"
                raise ConfigurationError(
                    f"{name}={given} differs from what {self.command} will bind, {value}: have"
                    f" {option} say the same, or unset {name}"
                )
        environ.update({name: self.address[name] for name in unset})
        if "PORT" in unset and not (self.command == "daphne" and "PORT" in self.typed):
            data_dir.share_in(environ)


def launch(arguments: Sequence[str] | None = None) -> Launch:
    """Return the command of these arguments, the program first; by default that of this process."""
    words = list(sys.argv if arguments is None else arguments)[1:]
    if "daphne.cli" in sys.modules and arguments is None:
        return of_daphne(words)
    return _of_runserver(words) if words[:1] == ["runserver"] else Launch("".join(words[:1]))


def of_daphne(words: Sequence[str]) -> Launch:
    """Return the `daphne` command with these arguments."""
    from daphne.cli import DEFAULT_HOST, DEFAULT_PORT, CommandLineInterface

    options = CommandLineInterface().parser.parse_args(list(words))
    if options.unix_socket or options.file_descriptor is not None or options.socket_strings:
        return Launch("daphne")
    typed = {} if options.port is None else {"PORT": str(options.port)}
    host = _plain(options.host or DEFAULT_HOST)
    return Launch("daphne", typed, {"PORT": str(DEFAULT_PORT), "HOST": host})


def _of_runserver(words: Sequence[str]) -> Launch:
    from django.core.management.commands.runserver import Command, naiveip_re

    given = [it for last, it in pairwise(words) if it[:1] != "-" and last not in _WITH_VALUE]
    typed = {}
    if given and (found := naiveip_re.match(given[0])):
        typed["PORT"] = found["port"]
        if host := (found["addr"] or "").strip("[]"):
            # Django documents 0 as short for all addresses.
            typed["HOST"] = "0.0.0.0" if host == "0" else host  # noqa: S104
    return Launch("runserver", typed, {"PORT": Command.default_port, "HOST": Command.default_addr})


def _plain(address: str) -> str:
    bare = address.strip().strip("[]").lower()
    return "127.0.0.1" if bare == "localhost" else bare
