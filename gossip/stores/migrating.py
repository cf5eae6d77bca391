"""Prepares the database for the start of a node.

At startup, call `files.prepare_directory`, then `EngineLock.acquire`, and then `prepare_database`.
The lock prevents two processes from migrating at the same time. Workers that use Redis share the
lock, so they must win the lease first.

If the database already has tables, the node applies only the migrations of `SHIPPED_APPS`. Any
other migration on disk could be an unfinished one that would delete the user's data.

If the tables of `SHIPPED_APPS` are already up to date, `prepare_database` imports no migration at
all. A standby process may take over long after it has started, when a deployment has put new
migrations on the disk. Importing them can fail, because they may refer to functions that the
modules in this process don't have yet.
"""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from importlib.util import find_spec
from pkgutil import iter_modules

from django.apps import apps
from django.core.management import call_command
from django.db import DEFAULT_DB_ALIAS, connections, router, transaction
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.migrations import Migration
from django.db.migrations.executor import MigrationExecutor
from django.db.migrations.loader import MigrationLoader
from django.db.migrations.recorder import MigrationRecorder

from gossip.core.errors import ConfigurationError
from gossip.logs.logger import get_logger
from gossip.stores.errors import database_error, explaining_errors
from gossip.stores.location import SHIPPED_APPS, unsupported

log = get_logger()


def prepare_database(*, alias: str = "default") -> None:
    """Migrate a SQLite database. For PostgreSQL, only check that the operator has migrated it.

    Raises `ConfigurationError` if the database cannot be used or the operator has to migrate it.
    """
    connection = connections[alias]
    if why := unsupported(alias):
        raise ConfigurationError(why)
    with closing(connection), explaining_errors(alias):
        if connection.vendor == "postgresql":
            _check_server(connection)
        _migrate(connection)


@contextmanager
def atomic_migrations(alias: str) -> Iterator[None]:
    """Run this block's migrations, their bookkeeping and `post_migrate` in one transaction.

    By default, Django records some migrations as applied only after committing them. A process that
    is killed in between leaves tables that the next process then fails to create.

    A stored database may already be in that state. To recover from it, `fake_initial`
    skips the existing tables of Django's apps, and `CreateModelIfMissing` skips ours.
    """
    connection = connections[alias]
    is_sqlite = connection.vendor == "sqlite"
    if is_sqlite:
        # Django needs foreign key enforcement off to alter tables, and SQLite ignores this pragma
        # inside a transaction. Django checks the foreign keys itself after each migration.
        _execute(connection, "PRAGMA foreign_keys = OFF")
    try:
        with transaction.atomic(using=alias):
            if connection.vendor == "postgresql":
                # Disable the idle timeout, because on a busy machine Django may spend seconds
                # between two statements.
                _execute(connection, "SET LOCAL idle_in_transaction_session_timeout = 0")
            yield
    finally:
        if is_sqlite:
            # Close the connection, so that the next one enforces foreign keys again.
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
        # Other encodings can't represent every key, and one such key would fail a whole
        # transaction.
        raise database_error(
            connection.alias,
            f"its encoding is {encoding} and must be UTF8. Create a database with"
            " `createdb --encoding=UTF8 --template=template0`, and use that one.",
        )
    if "off" in {synchronous, fsync}:
        detail = (
            "A crash of the PostgreSQL server can lose confirmed writes. Turn on both fsync and"
            " synchronous_commit in its configuration."
        )
        log.warning(
            "database_not_durable", synchronous_commit=synchronous, fsync=fsync, detail=detail
        )


def _migrate(connection: BaseDatabaseWrapper) -> None:
    alias, tables = connection.alias, connection.introspection.table_names()
    unapplied = unapplied_migrations(connection)
    if "gossip_node" in tables and SHIPPED_APPS.isdisjoint(app for app, _ in unapplied):
        warn_of_unapplied(unapplied)
        return
    pending = Pending(connection)
    if not pending.ours and "gossip_node" not in tables:
        # Django records a migration as applied even if a database router has skipped its tables.
        raise database_error(
            alias,
            "it lacks the node's tables, although their migrations are recorded as applied. If you"
            " removed the `separate()` call from your settings, put it back, because the keys are"
            " in the node's own database. Otherwise, see docs/operating/troubleshooting.md.",
        )
    if pending.ours and connection.vendor != "sqlite":
        option = "" if alias == DEFAULT_DB_ALIAS else f" --database {alias}"
        command = f"python manage.py migrate{option}"
        raise database_error(alias, f"it has unapplied migrations. Run `{command}` first.")
    migrate = partial(call_command, "migrate", database=alias, interactive=False, verbosity=0)
    if pending.ours and not pending.others and router.allow_migrate(alias, "auth"):
        # Use the full `migrate` command here, because it also creates the permissions.
        with atomic_migrations(alias):
            migrate(fake_initial=True)
        return
    pending.apply_ours()
    if pending.others and not tables:
        migrate()
    else:
        warn_of_unapplied([(step.app_label, step.name) for step in pending.others])


class Pending:
    """The unapplied migrations of a database, optionally only those that `app` needs.

    `ours` lists the migrations that involve only `SHIPPED_APPS`, which are safe to apply
    automatically.
    """

    def __init__(self, connection: BaseDatabaseWrapper, app: str | None = None) -> None:
        self._executor = executor = MigrationExecutor(connection)
        self.ours: list[Migration] = []
        self.others: list[Migration] = []
        """The migrations of the user's apps, and those of `SHIPPED_APPS` that depend on them.

        For example, the admin's migrations depend on a custom user model.
        """
        latest = executor.loader.graph.leaf_nodes(app)
        kept_here = [key for key in latest if router.allow_migrate(connection.alias, key[0])]
        for step, _ in executor.migration_plan(kept_here):
            is_ours = step.app_label in SHIPPED_APPS and all(
                needed.app_label in SHIPPED_APPS
                for needed, _ in executor.migration_plan([(step.app_label, step.name)])
            )
            (self.ours if is_ours else self.others).append(step)

    def apply_ours(self) -> None:
        """Atomically apply the pending migrations that involve only `SHIPPED_APPS` (`ours`).

        This doesn't send `post_migrate`, because its receivers may need the user's migrations,
        which haven't been applied.
        """
        if self.ours:
            with atomic_migrations(self._executor.connection.alias):
                plan = [(step, False) for step in self.ours]
                self._executor.migrate([], plan=plan, fake_initial=True)


def has_added_migrations() -> bool:
    """Return True if an app outside `SHIPPED_APPS` is installed and has migrations."""
    return not MigrationLoader(None).migrated_apps <= SHIPPED_APPS


def unapplied_migrations(connection: BaseDatabaseWrapper) -> list[tuple[str, str]]:
    """Return the app label and name of each unapplied migration that belongs in this database.

    Unlike `Pending`, this only compares file names, so it imports no migration.
    """
    applied = MigrationRecorder(connection).applied_migrations()
    return [
        (app.label, name)
        for app in apps.get_app_configs()
        if router.allow_migrate(connection.alias, app.label)
        for name in _migration_names(app.label)
        if (app.label, name) not in applied
    ]


def _migration_names(app_label: str) -> list[str]:
    """List the migrations of an app by the same rules as Django's `MigrationLoader`."""
    package, _ = MigrationLoader.migrations_module(app_label)
    try:
        spec = find_spec(package) if package else None
    except ModuleNotFoundError:
        # An app may be a single module, which cannot contain a package of migrations.
        return []
    # A directory without `__init__.py` has no origin, and Django ignores it.
    if spec is None or spec.origin is None:
        return []
    modules = iter_modules(spec.submodule_search_locations or [])
    return [name for _, name, is_package in modules if not is_package and name[0] not in "_~"]


def warn_of_unapplied(migrations: list[tuple[str, str]]) -> None:
    """Log a warning that lists the migrations that the user has to apply, if there are any."""
    if migrations:
        names = ", ".join(f"{app}.{name}" for app, name in migrations)
        detail = f"Run `python manage.py migrate` to apply these pending migrations: {names}"
        log.warning("migrations_unapplied", detail=detail)
