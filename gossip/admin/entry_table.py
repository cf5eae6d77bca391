"""Prepares the table from which the admin reads entries."""

from contextlib import suppress

from django.core.exceptions import ImproperlyConfigured
from django.db import connections, router

from gossip import services
from gossip.admin.live import NO_NODE
from gossip.models import EntryRow
from gossip.services import dispatch
from gossip.stores.rows import upsert_entries


def prepare_table() -> None:
    """Make the table of entries ready for queries, or raise `Unavailable` if it can't be used."""
    with suppress(*NO_NODE):
        # In development, the first call starts the node, which creates the tables. Compare the
        # module's name, so that a production server doesn't import the testing package.
        if type(dispatch.running_node()).__module__ == "gossip.testing.engine":
            _copy_from_memory()
    dispatch.check_store()


def _copy_from_memory() -> None:
    """Copy the in-memory node's entries to the test database, replacing its rows."""
    alias = router.db_for_read(EntryRow)
    database = connections[alias].settings_dict
    name = str(database["NAME"])
    # These are the names that Django gives to test databases.
    if not (name == str(database["TEST"]["NAME"]) or name.startswith(("test_", "file:memorydb_"))):
        raise ImproperlyConfigured(
            f"The admin can't show the in-memory node's keys, because {name} isn't a test database."
            ' Use a Django TestCase with databases = "__all__".'
        )
    EntryRow.objects.using(alias).delete()
    upsert_entries(alias, services.entries())
