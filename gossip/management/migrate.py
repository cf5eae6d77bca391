"""`manage.py migrate` of a standalone node.

This module isn't in `commands/`, because it would then also replace `migrate` in sites.
"""

from contextlib import suppress
from typing import Any

from django.conf import settings
from django.core.management.commands import migrate
from django.db import Error as DatabaseFailure
from django.db import connections

from gossip.conf import ALIAS
from gossip.conf.databases import usual_options
from gossip.core.errors import ConfigurationError
from gossip.stores.files import prepare_directory
from gossip.stores.migrating import Pending, atomic_migrations, has_added_migrations
from gossip.stores.project_tables import left_behind


class Command(migrate.Command):
    """Django's command, with one transaction around the migrations of the node."""

    def handle(self, *args: Any, **options: Any) -> None:
        """Run `migrate`, normally with one transaction around the node's migrations."""
        alias = settings.GOSSIP.database_alias
        if alias == ALIAS:
            self._name_tables_left_behind()
        if options["plan"] or options["check_unapplied"] or options["database"] != alias:
            super().handle(*args, **options)
            return
        connection = connections[alias]
        if connection.vendor == "sqlite":
            prepare_directory(settings.GOSSIP.data_dir)
        if alias == ALIAS or not has_added_migrations():
            with atomic_migrations(alias):
                super().handle(*args, **options | {"fake_initial": True})
            return
        if not (options["migration_name"] or options["fake"] or options["prune"]):
            pending = Pending(connection, options["app_label"])
            pending.apply_ours()
            if pending.ours and options["verbosity"]:
                self.stdout.write(f"Applied {len(pending.ours)} migrations of the node's apps.")
        if connection.vendor == "postgresql":
            # Reconnect without the node's short timeouts for locks and idle transactions, which
            # could abort a migration.
            connection.close()
            connection.settings_dict["OPTIONS"] = usual_options(connection.settings_dict)
        super().handle(*args, **options)

    def _name_tables_left_behind(self) -> None:
        # Ignore database errors. This check reads both the node's and the project's database, and
        # the user who runs `migrate` may have access to only one of them.
        with suppress(DatabaseFailure):
            try:
                warnings = list(left_behind(ALIAS))
            except ConfigurationError as error:
                # The node's entries are in the `default` database, and its own database has none.
                # Only warn, because the operator may need to run `migrate` before importing them.
                warnings = [str(error)]
            for warning in warnings:
                self.stderr.write(f"gossipnode: {warning}")
