"""The address of `runserver`, which the settings need before the command parses it.

In a site, `runserver` is a full node if Daphne serves in it (`"daphne"` in `INSTALLED_APPS`). With
Django's own server there are no WebSockets, and `rungossip` runs the node beside it. A standalone
node has its own command, `gossip.management.runserver`.
"""

from collections.abc import Mapping, MutableMapping, Sequence
from itertools import pairwise
from typing import Final

from gossip.conf import data_dir
from gossip.conf.fields import text_of
from gossip.core.errors import ConfigurationError

_WITH_VALUE: Final = frozenset(
    {
        *("-v", "--verbosity", "--settings", "--pythonpath"),
        *("--http_timeout", "--websocket_handshake_timeout"),
    }
)
"""Options of the command that take the next word. Its own parser needs apps, which are not loaded
yet."""


def is_running(arguments: Sequence[str]) -> bool:
    """Whether these arguments, the program first, run the `runserver` command."""
    return "runserver" in arguments[1:2]


def address(arguments: Sequence[str]) -> Mapping[str, str]:
    """Return `PORT` and `HOST` as the command will bind them."""
    from django.core.management.commands.runserver import Command

    return {"PORT": Command.default_port, "HOST": Command.default_addr} | _typed(arguments)


def settle_address(environ: MutableMapping[str, str], arguments: Sequence[str]) -> None:
    """Set the address and the data directory of a standalone node's `runserver`.

    Raises `ConfigurationError` if the arguments contradict `PORT` or `HOST`.
    """
    for name, typed in _typed(arguments).items():
        if (given := text_of(environ, name)) and given != typed:
            raise ConfigurationError(
                f"{name}={given} differs from the address of runserver, {typed}: give only one"
            )
    unset = {name: text for name, text in address(arguments).items() if not text_of(environ, name)}
    environ.update(unset)
    if "PORT" in unset:
        data_dir.share_in(environ)


def _typed(arguments: Sequence[str]) -> dict[str, str]:
    """Return those of `PORT` and `HOST` that the arguments give."""
    from django.core.management.commands.runserver import naiveip_re

    given = [
        word
        for before, word in pairwise(arguments[1:])
        if not word.startswith("-") and before not in _WITH_VALUE
    ]
    found = naiveip_re.match(given[0]) if given else None
    if found is None:
        return {}
    if not found["addr"]:
        return {"PORT": found["port"]}
    host = found["addr"].strip("[]")
    # Django documents 0 as short for all addresses.
    return {"PORT": found["port"], "HOST": "0.0.0.0" if host == "0" else host}  # noqa: S104
