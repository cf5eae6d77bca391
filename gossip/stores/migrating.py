"""Prepares the database for the start of a node.

The order at a start: `files.prepare_directory`, then `EngineLock.acquire`, so that no second
process migrates at the same time, then `prepare_database`.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from django.core.management import call_command
from django.db import DEFAULT_DB_ALIAS, connections, router, transaction
from django.db import Error as DatabaseFailure
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.migrations.executor import MigrationExecutor

from gossip.core.errors import ConfigurationError
from gossip.stores.errors import database_error
from gossip.stores.location import unsupported
from gossip.utils.log import get_logger

log = get_logger()


def prepare_database(*, alias: str = "default") -> None:
    """Migrate a SQLite database; only check one on a server, which the operator migrates.

    Raises `ConfigurationError` if the database cannot be used or the operator has to migrate it.
    """
    connection = connections[alias]
    if why := unsupported(alias):
        raise ConfigurationError(why)
    try:
        if connection.vendor == "postgresql":
            _check_server(connection)
        _migrate(connection)
    except DatabaseFailure as error:
        raise database_error(alias, error) from error
    finally:
        connection.close()


@contextmanager
def atomic_migrations(alias: str) -> Iterator[None]:
    """Make one transaction of the migrations in this block, their records and `post_migrate`.

    By itself Django records some migrations after their commit. A process that is killed in
    between leaves tables that the next one fails to create. Earlier releases could end that way:
    `fake_initial` accepts the tables of Django's own apps, and `CreateModelIfMissing` ours.
    """
    connection = connections[alias]
    is_sqlite = connection.vendor == "sqlite"
    if is_sqlite:
        # Django needs this to change tables, and SQLite ignores it within a transaction. Django
        # checks the foreign keys itself after each migration.
        _execute(connection, "PRAGMA foreign_keys = OFF")
    try:
        with transaction.atomic(using=alias):
            if connection.vendor == "postgresql":
                # On a busy machine, Django may compute for seconds between two statements.
                _execute(connection, "SET LOCAL idle_in_transaction_session_timeout = 0")
            yield
    finally:
        if is_sqlite:
            # The next connection enforces foreign keys again.
            connection.close()


def _execute(connection: BaseDatabaseWrapper, statement: str) -> None:
    with connection.cursor() as cursor:
        cursor.execute(statement)


def _check_server(connection: BaseDatabaseWrapper) -> None:
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT current_setting('server_encoding'), current_setting('synchronous_commit'),"
            " current_setting('fsync')"
        )
        encoding, synchronous, fsync = cursor.fetchone()
    if encoding != "UTF8":
        # It would refuse keys in some scripts, and with them the whole transaction.
        raise database_error(connection.alias, f"its encoding is {encoding} and must be UTF8")
    if "off" in {synchronous, fsync}:
        log.warning("database_not_durable", synchronous_commit=synchronous, fsync=fsync)


def _migrate(connection: BaseDatabaseWrapper) -> None:
    executor = MigrationExecutor(connection)
    latest = executor.loader.graph.leaf_nodes()
    # In a host project, this database has only the tables of the node.
    kept_here = [node for node in latest if router.allow_migrate(connection.alias, node[0])]
    if not executor.migration_plan(kept_here):
        return
    if connection.vendor != "sqlite":
        command = "python manage.py migrate"
        if connection.alias != DEFAULT_DB_ALIAS:
            command += f" --database {connection.alias}"
        raise database_error(connection.alias, f"run `{command}` first: it lacks migrations")
    alias = connection.alias
    with atomic_migrations(alias):
        if kept_here == latest:
            call_command(
                "migrate", database=alias, fake_initial=True, interactive=False, verbosity=0
            )
        else:
            # The command `migrate` would send `post_migrate` to every app.
            executor.migrate(kept_here)
