"""The entry point of `gossipnode`: registers the commands, and turns errors into exit codes."""

import gc
import os
import signal
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from gossipnode.cli.connection import read_entry
from gossipnode.cli.exit_codes import ExitCode, Failure
from gossipnode.cli.output import print_stderr, print_value

if TYPE_CHECKING:
    import typer

_AFTER_DASHES: Final = (
    "An argument that begins with a dash goes after the options and `--`, as in"
    " `gossipnode set KEY --parse -- -1`."
)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command that these arguments name, and return its exit code."""
    # Characters that the output cannot encode are printed as escapes.
    sys.stdout.reconfigure(errors="backslashreplace")  # type: ignore[union-attr]  # a TextIOWrapper
    status = _run(sys.argv[1:] if arguments is None else arguments)
    # Skip the garbage collection at interpreter exit, which would only delay the calling script.
    gc.freeze()
    if status == ExitCode.INTERRUPTED:
        # Raise SIGINT again instead of exiting normally. Otherwise, a shell script that runs this
        # command in a loop would continue after Ctrl-C.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.raise_signal(signal.SIGINT)
    return status


def _run(arguments: Sequence[str]) -> int:
    try:
        return _dispatch(arguments)
    except Failure as failure:
        print_stderr(str(failure))
        return failure.code
    except KeyboardInterrupt:
        return ExitCode.INTERRUPTED
    except OSError as error:
        # Stay silent on a broken pipe, which only means that a reader such as `head` has finished.
        if not isinstance(error, BrokenPipeError):
            print_stderr(error.strerror or str(error))
        # Redirect stdout to /dev/null, or flushing the buffered output would fail again at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return ExitCode.FAILED


def _dispatch(arguments: Sequence[str]) -> int:
    # Handle a simple `get` without Typer. Scripts call it most often, and importing Typer would
    # nearly double its run time.
    match arguments:
        case ["get", key] if not key.startswith("-"):
            return _get(key, None)
        case ["get", key, "--url", url] if not key.startswith("-"):
            return _get(key, url)
        case ["get", key, option] if option.startswith("--url=") and not key.startswith("-"):
            return _get(key, option.removeprefix("--url="))
    return _parse_and_run(arguments)


def _get(key: str, url: str | None) -> int:
    print_value(read_entry(key, url, None).value)
    return ExitCode.DONE


def _parse_and_run(arguments: Sequence[str]) -> int:
    import typer

    command = typer.main.get_command(application())
    # On a terminal, Typer's help would show `<bool>` after each flag, as if it took a value.
    context = typer.Context(command, **command.context_settings)
    for each in (command, *getattr(command, "commands", {}).values()):
        for parameter in each.get_params(context):
            if getattr(parameter, "is_flag", False):
                parameter.metavar = ""
    try:
        status: int | None = command.main(arguments, prog_name="gossipnode", standalone_mode=False)
    except typer.TyperException as error:
        print_stderr(_usage_error(error))
        return error.exit_code
    except typer.Abort:
        return ExitCode.INTERRUPTED
    return status or ExitCode.DONE


def _usage_error(error: typer.TyperException) -> str:
    """Return Typer's message about an invalid command line, followed by what to do."""
    line = error.format_message().replace("Value error, ", "")
    context, cause = getattr(error, "ctx", None), error.__cause__
    command = context.command_path if context else "gossipnode"
    # Recognize the errors by their messages, because Typer doesn't export their classes.
    if "(Possible options" in line:
        return line
    if line.startswith("No such option"):
        advice = f"Run `{command} --help` to see the options. {_AFTER_DASHES}"
    elif line.startswith("No such command"):
        advice = "Run `gossipnode --help` to see the commands, such as `run`, `get` and `set`."
    elif line.startswith("Got unexpected extra argument"):
        advice = f"Put quotes around an argument that contains spaces, or see `{command} --help`."
    elif "should be a valid number" in line or "is not a valid float" in line:
        # Every option that accepts a float is a duration. Typer 0.27 uses the second wording.
        advice = "Give a number of seconds without a unit, such as 300 for five minutes."
    elif "should be a valid integer" in line and cause and hasattr(cause, "errors"):
        # Typer's message omits the value, but the Pydantic error that caused it has the value.
        given = cause.errors()[0]["input"]
        advice = f"You gave {given!r}. Run `{command} --help` for its usage."
    else:
        advice = f"Run `{command} --help` for its usage."
    return f"{line} {advice}" if line.endswith((".", "?")) else f"{line}. {advice}"


def application() -> typer.Typer:
    """Return the application with all commands."""
    import typer

    from gossipnode.cli import cluster, data, messages, options, watch
    from gossipnode.cli.django_commands import DJANGO_COMMANDS, Forwarded, run_django_command

    app = typer.Typer(
        # Use Rich's boxes and colors only on a terminal.
        rich_markup_mode="rich" if sys.stdout.isatty() else None,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    app.callback(invoke_without_command=True)(options.global_options)
    # Pass `short_help` explicitly, or the list of commands would truncate long summaries.
    for name, function in (
        ("get", data.get),
        ("set", data.set_value),
        ("delete", data.delete),
        ("list", data.list_entries),
        ("watch", watch.watch),
        ("wait", watch.wait),
        ("members", cluster.members),
        ("health", cluster.health),
        ("forget", cluster.forget),
        ("tag", cluster.tag),
        ("send", messages.send),
        ("listen", messages.listen),
        ("ask", messages.ask),
    ):
        app.command(name, short_help=(function.__doc__ or "").partition("\n")[0])(function)
    for name, command in DJANGO_COMMANDS.items():
        app.command(name, cls=Forwarded, short_help=command.help)(run_django_command)
    return app
