"""`gossipnode`: all commands, and how they end."""

import gc
import os
import signal
import sys
from collections.abc import Sequence
from typing import Annotated

import typer

from gossip import __version__
from gossipnode.cli import changes, cluster, data, messages
from gossipnode.cli.codes import Code, Failure
from gossipnode.cli.operating import OPERATIONS, Forwarded, operate
from gossipnode.cli.text import say, tell


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command that these arguments name, and return its exit code."""
    # Characters that the output cannot encode are printed as escapes.
    sys.stdout.reconfigure(errors="backslashreplace")  # type: ignore[union-attr]  # a TextIOWrapper
    status = _run(arguments)
    # No last garbage collection: a script would wait for it.
    gc.freeze()
    if status == Code.INTERRUPTED:
        # A shell only ends its loop if the signal killed the command.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.raise_signal(signal.SIGINT)
    return status


def _run(arguments: Sequence[str] | None) -> int:
    command = typer.main.get_command(application())
    try:
        status: int | None = command.main(arguments, prog_name="gossipnode", standalone_mode=False)
    except Failure as failure:
        tell(str(failure))
        return failure.code
    except typer.TyperException as error:
        tell(error.format_message().replace("Value error, ", ""))
        return error.exit_code
    except typer.Abort:
        return Code.INTERRUPTED
    except OSError as error:
        tell(error.strerror or str(error))
        # Output that is still buffered would fail again when the process ends.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return Code.FAILED
    return status or Code.DONE


def application() -> typer.Typer:
    """Return the application with all commands."""
    made = typer.Typer(
        # Boxes and colours are only for a terminal.
        rich_markup_mode="rich" if sys.stdout.isatty() else None,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    made.callback(invoke_without_command=True)(_first)
    for name, function in (
        ("get", data.get),
        ("set", data.set_value),
        ("delete", data.delete),
        ("list", data.list_entries),
        ("watch", changes.watch),
        ("wait", changes.wait),
        ("members", cluster.members),
        ("health", cluster.health),
        ("forget", cluster.forget),
        ("tag", cluster.tag),
        ("send", messages.send),
        ("listen", messages.listen),
        ("ask", messages.ask),
    ):
        made.command(name)(function)
    for name, operation in OPERATIONS.items():
        made.command(name, cls=Forwarded, help=operation.help)(operate)
    return made


def _first(
    ctx: typer.Context,
    version: Annotated[bool, typer.Option("--version", help="Print the version.")] = False,
    # Without `envvar`: some commands must tell the option from the variable.
    url: Annotated[
        str | None, typer.Option(help="Of the node, or several with commas; see GOSSIP_URL.")
    ] = None,
    token: Annotated[str | None, typer.Option(help="For the node; see GOSSIP_TOKEN.")] = None,
) -> None:
    """Run a node of gossipnode, and ask any node."""
    # The options of each command read these variables.
    given = {"GOSSIP_URL": url, "GOSSIP_TOKEN": token}
    os.environ.update({name: text for name, text in given.items() if text})
    if version:
        say(__version__)
        raise typer.Exit
    if ctx.invoked_subcommand is None:
        say(ctx.get_help())
