"""The options that several commands share, and shell completion for key names."""

import os
import re
import shlex
from itertools import islice
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from gossip import __version__
from gossip.utils.prefixes import warn_of_star
from gossipnode.cli.connection import refuse_empty_url
from gossipnode.cli.exit_codes import ExitCode, Failure
from gossipnode.cli.output import print_line, print_stderr

if TYPE_CHECKING:
    from gossipnode.client import Copies

Url = Annotated[
    str | None,
    typer.Option(
        envvar="GOSSIP_URL",
        help="The URL of the node. For failover, give several URLs separated by commas. The"
        " default is http://localhost:3001.",
    ),
]
Token = Annotated[
    str | None,
    typer.Option(
        envvar="GOSSIP_TOKEN",
        help="The access token, if the node requires one. Prefer the environment variable,"
        " because other users can see options in `ps`.",
    ),
]
Json = Annotated[bool, typer.Option("--json", help="Print one JSON object per line.")]
COPIES: Final = (
    "Wait until this many nodes have stored the write. With `all`, the command fails if a node is"
    " suspected or lost, although the other nodes store the write."
)
CopiesText = Annotated[str | None, typer.Option(metavar="NUMBER|all", help=COPIES)]
Value = Annotated[
    str | None,
    typer.Argument(
        metavar="VALUE",
        help="The value. If omitted, it is read from standard input. Put `--` before a value"
        " that starts with a dash.",
    ),
]
Parse = Annotated[
    bool, typer.Option("--parse", help="Parse VALUE as JSON, such as false, 10 or [1, 2].")
]
String = Annotated[
    bool,
    typer.Option("--string", help="Use VALUE as a string, even if it looks like JSON or is empty."),
]

MAX_COMPLETIONS: Final = 50
"""The maximum number of keys that shell completion offers."""
COMPLETION_TIMEOUT: Final = 1.0
"""Seconds that shell completion waits for the node's response."""


def complete_key(ctx: typer.Context, incomplete: str) -> list[str]:
    """Return up to `MAX_COMPLETIONS` keys that begin with `incomplete`, or none on an error.

    The shell inserts completions unquoted, so keys that would need quoting are left out.
    """
    from gossipnode.client import Client, ClientError

    # `--url` and `--token` may also be given before the subcommand.
    before = ctx.find_root().params
    url = ctx.params.get("url") or before.get("url")
    token = ctx.params.get("token") or before.get("token")
    try:
        with Client(url, token, timeout=COMPLETION_TIMEOUT, retries=0) as client:
            found = islice(client.entries(incomplete), MAX_COMPLETIONS)
            return [entry.key for entry in found if shlex.quote(entry.key) == entry.key]
    except ClientError:
        return []


Key = Annotated[str, typer.Argument(metavar="KEY", autocompletion=complete_key)]


def prefix_argument(description: str) -> Any:
    """Return the definition of a PREFIX argument, which prints a hint if it contains `*`."""
    return typer.Argument(metavar="PREFIX", help=description, callback=_check_prefix)


def _check_prefix(ctx: typer.Context, prefix: str) -> str:
    # `--exact` makes the argument a key. Typer processes the given options before the arguments.
    if not (ctx.resilient_parsing or ctx.params.get("exact")):
        warn_of_star(prefix, print_stderr)
    return prefix


def parsed_copies(given: str | None) -> Copies | None:
    """Parse `--copies` as a positive number or `all`. Raises `Failure` if it is invalid."""
    if given is None:
        return None
    if given == "all":
        return "all"
    if re.fullmatch("[1-9][0-9]{0,8}", given):
        return int(given)
    line = f"--copies must be a positive integer or `all`, but it is {given!r}."
    raise Failure(line, ExitCode.USAGE)


def global_options(
    ctx: typer.Context,
    version: Annotated[bool, typer.Option("--version", help="Print the version.")] = False,
    # Don't set `envvar` here, because some commands treat `--url` differently from GOSSIP_URL.
    url: Annotated[
        str | None, typer.Option(help="The URL of the node. Overrides GOSSIP_URL.")
    ] = None,
    token: Annotated[
        str | None, typer.Option(help="The access token. Overrides GOSSIP_TOKEN.")
    ] = None,
) -> None:
    """Run a node, or work with the keys, members and messages of a cluster.

    Commands use the proxy settings in HTTP_PROXY, NO_PROXY and related
    variables, except when they connect to localhost.
    """
    refuse_empty_url(url)
    # Pass the options on as environment variables, which the subcommands' own options read.
    given = {"GOSSIP_URL": url, "GOSSIP_TOKEN": token}
    os.environ.update({name: text for name, text in given.items() if text})
    if version:
        print_line(__version__)
        raise typer.Exit
    if ctx.invoked_subcommand is None:
        print_line(ctx.get_help())
