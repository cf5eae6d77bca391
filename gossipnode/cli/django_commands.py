"""Exposes Django management commands as `gossipnode` subcommands, with their options and help.

These commands run on this machine, except for `import` and `export`. Those two connect to a node's
URL, unless `GOSSIP_DATA_DIR` selects a database.
"""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final, NamedTuple

import typer
from typer.core import TyperCommand

from gossipnode.cli.exit_codes import ExitCode, Failure
from gossipnode.cli.options import COPIES

if TYPE_CHECKING:
    from argparse import ArgumentParser, Namespace


class DjangoCommand(NamedTuple):
    """The management command that a `gossipnode` subcommand runs, and its one-line help."""

    words: tuple[str, ...]
    """The management command's name, followed by its subcommand if it has one."""
    help: str


DJANGO_COMMANDS: Final = {
    "run": DjangoCommand(("rungossip",), "Run a node."),
    "backup": DjangoCommand(("gossip", "backup"), "Back up the data directory of a node."),
    "export": DjangoCommand(
        ("gossip", "export"), "Export the keys and values of a node to a file."
    ),
    "import": DjangoCommand(("gossip", "import"), "Import keys from a file or a backup."),
    "key": DjangoCommand(("gossip", "key"), "Generate a cluster key."),
    "keys": DjangoCommand(("gossip", "keys"), "Show which cluster keys each member accepts."),
    "token": DjangoCommand(("gossip", "token"), "Create an access token with limited permissions."),
    "identity": DjangoCommand(
        ("gossip", "identity"), "Print the ID and the public key of this node."
    ),
    "simulate": DjangoCommand(("simulategossip",), "Simulate a cluster in virtual time."),
}

BY_URL: Final = ("export", "import")
"""The commands that take `--url` and `--token`."""


class Forwarded(TyperCommand):
    """A Typer command that leaves all its arguments, including `--help`, to Django's parser."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        ctx.args = args
        return args

    def shell_complete(self, ctx: Any, incomplete: str) -> Any:
        """Delegate all shell completion, including options, to the catch-all argument."""
        [words] = self.params
        return words.shell_complete(ctx, incomplete)


def _options(ctx: typer.Context, incomplete: str) -> list[tuple[str, str]]:
    """Return the options of the Django command that begin with `incomplete`, with their help."""
    return [
        (option, action.help or "")
        for action in _parser(str(ctx.info_name))._actions  # noqa: SLF001  # no public API for this
        for option in action.option_strings
        if option.startswith(incomplete)
    ]


def run_django_command(
    ctx: typer.Context,
    _words: Annotated[list[str] | None, typer.Argument(autocompletion=_options)] = None,
) -> None:
    """Run the Django command that this subcommand stands for."""
    from django.core.management import CommandError

    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "gossipnode.settings")
    name = str(ctx.info_name)
    before = ctx.find_root().params
    try:
        # Parse the arguments before Django does, so that `--help` shows the `gossipnode` command
        # name and an invalid option results in a one-line error.
        given = _parser(name).parse_args([*_verb(name), *ctx.args])
    except CommandError as error:
        raise Failure(str(error).removeprefix("Error: "), ExitCode.USAGE) from error
    for option in ("url", "token"):
        if getattr(given, option, None) is None:
            setattr(given, option, before[option])
    if name in BY_URL and (given.url is not None or _uses_url()):
        from gossipnode.cli.transfer import transfer

        transfer(name, given)
        return
    _refuse_unused(name, given)
    from gossip.management.running import run

    run(["gossipnode", *DJANGO_COMMANDS[name].words, *ctx.args])


def _uses_url() -> bool:
    """Return whether the environment selects a running node, rather than a local database.

    Raises `Failure` if it could mean either.
    """
    from gossip.conf.dotenv import dotenv_assignments
    from gossip.core.errors import ConfigurationError

    url, directory = os.environ.get("GOSSIP_URL"), os.environ.get("GOSSIP_DATA_DIR")
    # These variables configure a node, but they don't change the URL that a client uses.
    local = next(filter(os.environ.get, ("PORT", "DATABASE_URL")), None)
    if os.environ["DJANGO_SETTINGS_MODULE"] != "gossipnode.settings":
        local = "DJANGO_SETTINGS_MODULE"
    try:
        assigned = {} if url or directory else dotenv_assignments(Path())
    except ConfigurationError as error:
        raise Failure(f"{error} Or pass --url.", ExitCode.USAGE) from None
    in_file = sorted(assigned.keys() & {"GOSSIP_DATA_DIR", "PORT"})
    if directory == "":
        line = "GOSSIP_DATA_DIR is empty. Set it to a node's data directory, or pass --url."
    elif url and directory:
        line = (
            "GOSSIP_URL and GOSSIP_DATA_DIR are both set, and may select different nodes. Pass"
            " --url to use a running node, or unset GOSSIP_URL to use the directory."
        )
    elif local and not (url or directory):
        line = (
            f"{local} is set, but it doesn't select a node for this command. Pass --url to use a"
            " running node, or set GOSSIP_DATA_DIR to use a node's database."
        )
    elif in_file:
        line = (
            f".env sets {in_file[0]}, but this command doesn't read that file. Pass --url to use a"
            " running node, or set GOSSIP_DATA_DIR in the shell to use a node's database."
        )
    else:
        return not directory
    raise Failure(line, ExitCode.USAGE)


def _refuse_unused(name: str, given: Namespace) -> None:
    """Raise `Failure` for `--url`, `--token` or `--copies`, which a local command can't use."""
    for option in ("url", "token", "copies"):
        if getattr(given, option, None) is None:
            continue
        if name in BY_URL:
            line = (
                f"--{option} needs --url, because GOSSIP_DATA_DIR selects a database on this"
                f" machine. Add --url, or remove --{option}."
            )
        else:
            line = (
                f"`{name}` works only on this machine, so it doesn't accept --{option}. Remove that"
                " option, and run the command on the node's machine."
            )
        raise Failure(line, ExitCode.USAGE)


def _verb(name: str) -> tuple[str, ...]:
    """Return the subcommand, such as `("backup",)`, to insert before the user's arguments.

    The result is empty if the command's parser doesn't expect a subcommand.
    """
    return () if name in BY_URL else DJANGO_COMMANDS[name].words[1:]


def _parser(name: str) -> ArgumentParser:
    """Return the argument parser for this subcommand, with `gossipnode` as the program name."""
    from django.core.management import load_command_class

    import gossip.utils.posix  # noqa: F401  (exits with an explanation on Windows)

    if name in BY_URL:
        return _transfer_parser(name)
    command, *verb = DJANGO_COMMANDS[name].words
    return load_command_class("gossip", command).create_parser("gossipnode", "" if verb else name)


def _transfer_parser(name: str) -> ArgumentParser:
    from django.core.management import CommandParser

    from gossip.transfer import options

    add_options = {"export": options.add_export_options, "import": options.add_import_options}[name]
    parser = CommandParser(prog=f"gossipnode {name}")
    add_options(parser)
    parser.add_argument(
        "--url",
        help="The URL of the node. The default is GOSSIP_URL, or else http://localhost:3001. To use"
        " a node's database on this machine instead, set GOSSIP_DATA_DIR.",
    )
    parser.add_argument("--token", help="The access token. Overrides GOSSIP_TOKEN.")
    if name == "import":
        parser.add_argument(
            "--copies",
            metavar="NUMBER|all",
            help=f"{COPIES} If too few nodes confirm a batch of keys, the import writes the"
            " remaining batches before it fails. Copies of skipped keys aren't checked.",
        )
    return parser
