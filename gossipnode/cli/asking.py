"""Shared by all commands that ask a node: the options for it, and the exit codes of errors."""

import logging
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from typing import TYPE_CHECKING, Annotated, Final, TypeAlias

import typer

from gossipnode.cli.codes import Code, Failure
from gossipnode.cli.text import tell

if TYPE_CHECKING:
    from gossipnode.client import Client, Copies

Url: TypeAlias = Annotated[
    str | None,
    typer.Option(
        envvar="GOSSIP_URL",
        help="Of the node, or of several with commas between; http://localhost:3001 if not given.",
    ),
]
Token: TypeAlias = Annotated[
    str | None,
    typer.Option(envvar="GOSSIP_TOKEN", help="One of the node's GOSSIP_API_TOKENS."),
]
Json: TypeAlias = Annotated[bool, typer.Option("--json", help="Print JSON, an object a line.")]
COPIES: Final = "Wait until so many nodes, or `all`, have it on their disks."
CopiesText: TypeAlias = Annotated[str | None, typer.Option(metavar="NUMBER|all", help=COPIES)]

_MEANING: Final = {
    "BadRequest": Code.USAGE,
    "KeyMissing": Code.NOT_FOUND,
    "MemberMissing": Code.NOT_FOUND,
    "ConditionFailed": Code.CONDITION,
    "Unreachable": Code.UNREACHABLE,
    "Unavailable": Code.UNREACHABLE,
    "Congested": Code.UNREACHABLE,
    "Refused": Code.REFUSED,
    "StateFull": Code.REFUSED,
    "AnswerLost": Code.UNKNOWN,
    "Unconfirmed": Code.UNCONFIRMED,
    "WaitTimeout": Code.TIMEOUT,
}
"""Exit codes by the class names of errors: the classes would load the client too early."""
OFFERED: Final = 50
"""Keys that completion offers at once."""
PATIENCE: Final = 1.0
"""Seconds that completion waits for a node."""


def keys(ctx: typer.Context, incomplete: str) -> list[str]:
    """Return keys that begin with `incomplete`, for shell completion; none if no node answers.

    The shell inserts them unquoted, so a key that it would not read as one plain word is left out.
    """
    from gossipnode.client import Client, ClientError

    # These options may also stand before the command.
    before = ctx.find_root().params
    url = ctx.params.get("url") or before.get("url")
    token = ctx.params.get("token") or before.get("token")
    try:
        with Client(url, token, timeout=PATIENCE, retries=0) as client:
            found = islice(client.entries(incomplete), OFFERED)
            return [entry.key for entry in found if shlex.quote(entry.key) == entry.key]
    except ClientError:
        return []


Key: TypeAlias = Annotated[str, typer.Argument(metavar="KEY", autocompletion=keys)]


def parsed_copies(given: str | None) -> "Copies | None":
    """Return the value of `--copies` for the client. Raises `Failure`."""
    if given is None:
        return None
    if given == "all":
        return "all"
    if re.fullmatch("[1-9][0-9]{0,8}", given):
        return int(given)
    raise Failure(f"--copies takes a whole number from 1, or `all`, not {given!r}", Code.USAGE)


@contextmanager
def node(url: str | None, token: str | None) -> Iterator["Client"]:
    """Yield the client of a node; its errors end the command."""
    from gossipnode.client import Client, ClientError

    try:
        with Client(url, token) as client:
            yield client
    except ClientError as error:
        raise Failure(str(error), _MEANING.get(type(error).__name__, Code.FAILED)) from error


class _Told(logging.Handler):
    """Prints warnings of the client in the form of our own."""

    def emit(self, record: logging.LogRecord) -> None:
        tell(record.getMessage())


@contextmanager
def telling_of_breaks() -> Iterator[None]:
    """Print a line whenever the client has to connect again."""
    log = logging.getLogger("gossipnode.client")
    log.addHandler(_Told())
    try:
        yield
    finally:
        # The thread of `--debounce` would report that the client closes its connection.
        log.disabled = True
