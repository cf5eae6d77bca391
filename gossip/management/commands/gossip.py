"""`manage.py gossip`: the operator's tasks besides running a node."""

import os
from argparse import ArgumentParser
from typing import Any

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError, CommandParser

from gossip.conf.cluster_key import new_key, write_key
from gossip.core.errors import GossipError
from gossip.management.archiving import export_state, import_state
from gossip.management.backup import back_up, left_out
from gossip.management.cluster_keys import holders
from gossip.management.tokens import new_token, token_name
from gossip.management.transfer.options import (
    EXPORT,
    IMPORT,
    STDIO,
    Options,
    add_export_options,
    add_import_options,
)
from gossip.utils.escaping import for_stream

BACKUP = (
    "Back up the data directory of this node, which may keep running. The copy has the state, the"
    " node's key and all other tables of the node's database, so only its owner may read it. It has"
    " no other database. To look into it, use `rungossip --offline`."
)
KEY = "Print a new cluster key, as a line for the file that GOSSIP_CLUSTER_KEYS_FILE names."
TOKEN = (
    "Make a token with a scope. Its table goes to standard output, to be appended to the file that"  # noqa: S105
    " GOSSIP_TOKENS_FILE names. The token itself is the last line on standard error."
)
IDENTITY = (
    "Print the id and the public key of this node, as a line for the file that GOSSIP_MEMBERS_FILE"
    " names. A node that has never run gets its key now."
)

KEYS = (
    "Show which cluster keys each member accepts, even if it is away. Each line has the names of"
    " the keys, and the member's status, id and name. The node must be running."
)


class Command(BaseCommand):
    """Writes the state of a node to files and reads it, and prints keys and identities."""

    help = (
        "Back up, export or import the state of a node, and manage its cluster keys and tokens. To"
        " read or write a value, use the admin, or gossip.services in `manage.py shell`."
        " To select one of several nodes, set PORT or GOSSIP_DATA_DIR as you did to start it."
    )
    requires_system_checks = ()

    def add_arguments(self, parser: CommandParser) -> None:
        """Add a subcommand for each task."""
        metavar = "backup|export|import|key|keys|token|identity"
        verbs = parser.add_subparsers(dest="verb", metavar=metavar, required=True)
        backup: ArgumentParser = verbs.add_parser("backup", help=BACKUP, description=BACKUP)
        backup.add_argument("file", metavar="directory", help="The new directory for the copy.")
        add_export_options(verbs.add_parser("export", help=EXPORT, description=EXPORT))
        add_import_options(verbs.add_parser("import", help=IMPORT, description=IMPORT))
        verbs.add_parser("key", help=KEY, description=KEY)
        verbs.add_parser("keys", help=KEYS, description=KEYS)
        token: ArgumentParser = verbs.add_parser("token", help=TOKEN, description=TOKEN)
        token.add_argument("name", type=token_name, help="The name that logs and refusals show.")
        verbs.add_parser("identity", help=IDENTITY, description=IDENTITY)

    def handle(self, *_args: Any, verb: str, file: str = STDIO, **options: Any) -> None:
        """Run the subcommand. An error is one line on standard error, and exit status 1."""
        try:
            match verb:
                case "backup":
                    self._print_stderr(f"{left_out()}\n{back_up(file)}")
                case "export":
                    self._warn_if_url_is_set()
                    self._print_stderr(export_state(file, options["prefix"]))
                case "import":
                    self._warn_if_url_is_set()
                    self._print_stderr(import_state(file, Options.parsed(options)))
                case "key":
                    self._print_key()
                case "keys":
                    self._print("\n".join(holders()))
                case "token":
                    self._print_token(options["name"])
                case _:
                    self._print_identity()
        except GossipError as error:
            raise CommandError(for_stream(str(error), self.stderr)) from error
        except BrokenPipeError as error:
            raise CommandError(error.strerror) from error
        except OSError as error:
            raise CommandError(for_stream(f"{file}: {error.strerror}", self.stderr)) from error

    def _warn_if_url_is_set(self) -> None:
        if os.environ.get("GOSSIP_URL"):
            self.stderr.write(
                "gossipnode: GOSSIP_URL is set, but without `gossipnode --url` this command uses"
                f" the local node of {settings.GOSSIP.data_dir}",
                self.style.WARNING,
            )

    def _print_key(self) -> None:
        key = new_key()
        self._print_stderr(f"made the key {key.name}")
        self._print(write_key(key))

    def _print_token(self, name: str) -> None:
        if self._has_one_file():
            raise GossipError(
                "the token would be stored beside its hash: redirect only standard output"
            )
        token, table = new_token(name)
        self._print(table)
        self._print_stderr(
            f"the token {name}, which is stored nowhere; list its rights in the table:"
        )
        self.stderr.write(token, str)

    def _has_one_file(self) -> bool:
        """Return whether both outputs lead to the same file or pipe, as after `2>&1`."""
        try:
            same = os.path.sameopenfile(self.stdout.fileno(), self.stderr.fileno())
        except (OSError, AttributeError):
            # A program that calls the command may give it streams without a descriptor.
            return False
        return same and not self.stdout.isatty()

    def _print_identity(self) -> None:
        from gossip.conf import data_dir
        from gossip.conf.admission_files import member_line
        from gossip.stores.identity import resolve

        node = settings.GOSSIP
        data_dir.prepare(node)
        identity = resolve(node.node_id, node.node_state_file, node.data_dir)
        self._print_stderr(f"node id:  {identity.node_id}\nnode key: {identity.key.public}")
        line = member_line(identity.node_id, identity.key.public)
        self._print_stderr("line for GOSSIP_MEMBERS_FILE:")
        self._print(line)

    def _print(self, line: str) -> None:
        self.stdout.write(for_stream(line, self.stdout))
        # Raises an error for a full disk here, and not when the process ends.
        self.stdout.flush()

    def _print_stderr(self, text: str) -> None:
        # On standard error, because standard output may be the exported file.
        self.stderr.write(for_stream(text, self.stderr), self.style.SUCCESS)
