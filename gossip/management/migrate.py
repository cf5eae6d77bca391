"""`manage.py migrate` of a standalone node.

It is not in `commands/`, where it would replace the command of a host project too.
"""

from typing import Any

from django.conf import settings
from django.core.management.commands import migrate

from gossip.stores.files import prepare_directory
from gossip.stores.migrating import atomic_migrations


class Command(migrate.Command):
    """Django's command, in one transaction."""

    def handle(self, *args: Any, **options: Any) -> None:
        """Migrate the node's database as a start does."""
        only_reads = options["plan"] or options["check_unapplied"]
        if only_reads or options["database"] != settings.GOSSIP.database_alias:
            super().handle(*args, **options)
            return
        if settings.GOSSIP.database is None:
            prepare_directory(settings.GOSSIP.data_dir)
        with atomic_migrations(options["database"]):
            super().handle(*args, **options | {"fake_initial": True})
