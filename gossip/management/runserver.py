"""`manage.py runserver` of a standalone node, which Django's own server cannot serve.

It is not in `commands/`, where it would replace the command of a host project too.
"""

from typing import Any

from django.core.management.base import BaseCommand, CommandError, CommandParser
from django.core.management.commands.runserver import naiveip_re

from gossip.host.workers.election import Role
from gossip.management.commands.rungossip import run_node


class Command(BaseCommand):
    """Runs the node at the address that `gossip.management.running` has put into the settings."""

    help = "Run the node as `rungossip` does, but on port 8000 by default. It has no reloader."

    def add_arguments(self, parser: CommandParser) -> None:
        """Add the arguments of Django's command that apply here."""
        parser.add_argument("addrport", nargs="?", help="A port, or address:port.")
        parser.add_argument("--noreload", action="store_true", help="Omit the note on reloading.")

    def handle(self, *_args: Any, addrport: str | None, noreload: bool, **_options: Any) -> None:
        """Serve until a stop signal."""
        if addrport is not None and not naiveip_re.match(addrport):
            raise CommandError(f"{addrport!r} is neither a port nor address:port")
        if not noreload:
            self.stderr.write("gossipnode: this server has no reloader: restart it after an edit")
        run_node(Role.WEB)
