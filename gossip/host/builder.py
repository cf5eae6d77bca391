"""Builds the engine: the only module that knows the core, the store and the transport at once."""

import os
import threading
from collections.abc import Iterator
from random import SystemRandom
from time import monotonic
from typing import Final

from django.core.exceptions import ImproperlyConfigured
from django.db import Error as DatabaseFailure
from django.db import connections

from gossip.admin.auth import make_first_user
from gossip.conf import NodeSettings
from gossip.conf.admission_files import AdmissionFiles, startup_warnings
from gossip.conf.loading import fixed_limits
from gossip.conf.secret import FILE_NAME as SECRET_FILE
from gossip.core.config import Config
from gossip.core.errors import ConfigurationError
from gossip.core.events import Restored, Started
from gossip.core.node import Node
from gossip.runtime.engine import Engine, EngineComponents, Loaded
from gossip.runtime.ports import Committed, Failed
from gossip.runtime.timers import instant
from gossip.stores.files import keep_private
from gossip.stores.identity import resolve
from gossip.stores.journal import DatabaseJournal
from gossip.stores.loading import (
    Epoch,
    begin_epoch,
    lacks_file,
    load_damaged,
    load_entries,
    load_history,
    load_peers,
    restore_entries,
    restore_hashes,
)
from gossip.stores.location import (
    ELSEWHERE_FILE,
    KEY_FILE,
    SQLITE_FILE,
    database_name,
    keep_location,
    unused_state,
)
from gossip.stores.migrating import Pending, prepare_database, warn_of_unapplied
from gossip.stores.project_tables import left_behind, refuse_writes
from gossip.stores.sqlite import files_of
from gossip.transport.client import WebsocketDialer
from gossip.transport.fetcher import HttpFetcher
from gossip.transport.resolver import Resolver
from gossip.transport.tls import PeerTls
from gossip.utils.log import get_logger

TAKEOVER_TIMEOUT: Final = 60.0
"""Seconds that a worker waits at a takeover for a database that another worker has locked."""
_RETRY_INTERVAL: Final = 0.25
PROJECT_TIMEOUT: Final = 3.0
"""Seconds that a start waits for the project's own database. The node needs nothing from it."""

_log = get_logger()


class EngineBuilder:
    """Builds the engine of these settings. Both steps block, and raise `ConfigurationError`."""

    def __init__(self, settings: NodeSettings) -> None:
        """Read the files that the settings name. Any process may do this."""
        self._settings = settings
        self._files = AdmissionFiles(settings)
        self._tls = PeerTls(settings.ca_file, settings.client_cert_file)

    def build(self, last_epoch: int) -> tuple[Engine, "DatabaseState"]:
        """Migrate the tables and assemble the engine. Only the election's winner may call this."""
        settings, files = self._settings, self._files
        prepare_tables(settings)
        identity = resolve(settings.node_id, settings.node_state_file, settings.data_dir)
        _log.info("node", node_id=identity.node_id, id_from=identity.source, pid=os.getpid())
        if fixed := "; ".join(fixed_limits(settings)):
            _log.info("fixed_limits", detail=fixed)
        # The files may have changed while this process stood by.
        files.latest()
        for warning in startup_warnings(settings, identity, files.rules):
            _log.warning("admission", detail=warning)
        config = settings.core(identity.node_id, identity.public_key, identity.key, files.rules)
        database = DatabaseState(
            config,
            alias=settings.database_alias,
            after_epoch=last_epoch,
            lock_timeout=0.0 if settings.redis_url is None else TAKEOVER_TIMEOUT,
        )
        resolver = Resolver(allow=settings.dial_allow, deny=settings.dial_deny)
        components = EngineComponents(
            config=config,
            # Secure randomness, because the challenges for peers must be new and unpredictable.
            node=Node(config, SystemRandom()),
            load=database.load,
            journal=database.journal,
            dialer=WebsocketDialer(resolver, self._tls, admission=settings.admission),
            fetcher=HttpFetcher(resolver, self._tls),
            offline_dir=settings.offline,
            rules=files if settings.cluster_keys_file or settings.members_file else None,
            follow_tls=self._tls.follow,
            copies=settings.copies,
        )
        return Engine(components), database


def prepare_tables(settings: NodeSettings) -> None:
    """Migrate the tables, and create the first user if the settings name one.

    Raises `ConfigurationError`.
    """
    alias = settings.database_alias
    _log.info("database", name=database_name(alias), data_dir=str(settings.data_dir))
    _keep_files_private(settings)
    is_separated = alias != "default" and not settings.embedded
    if is_separated:
        # First, because commands would read new tables as an empty state.
        _wait_for_project_database(settings)
    prepare_database(alias=alias)
    if unused := unused_state(settings.data_dir, alias=alias):
        if is_separated and not any(load_entries(1, alias=alias)):
            raise ConfigurationError(f"the node has no keys, and {unused}")
        _log.warning("state_unused", detail=unused)
    keep_location(settings.data_dir, alias=alias)
    if alias == "default":
        _make_first_user(settings)
    if settings.offline:
        refuse_writes(alias)


def _wait_for_project_database(settings: NodeSettings) -> None:
    """Look at `default`, but start without it if it fails or hangs. Raises `ConfigurationError`."""
    refusals: list[ConfigurationError] = []

    def look() -> None:
        try:
            _look_at_project_database(settings)
        except ConfigurationError as error:
            # The start may have gone on by now.
            _log.error("tables_left_behind", detail=str(error))
            refusals.append(error)
        except (DatabaseFailure, ImproperlyConfigured) as error:
            _log.warning("project_database_unchecked", detail=str(error))
        finally:
            connections.close_all()

    # Python would wait for the thread of an executor when the process exits.
    thread = threading.Thread(target=look, name="project database", daemon=True)
    thread.start()
    thread.join(PROJECT_TIMEOUT)
    if refusals:
        raise refusals[0]
    if thread.is_alive():
        _log.warning("project_database_unchecked", detail="it is slow, so the node starts first")


def _look_at_project_database(settings: NodeSettings) -> None:
    for left in left_behind(settings.database_alias):
        _log.warning("tables_left_behind", detail=left)
    if lacks_file("default"):
        detail = f"`python manage.py migrate` creates {database_name()}"
        _log.warning("migrations_unapplied", detail=detail)
        return
    _make_first_user(settings)
    pending = Pending(connections["default"])
    warn_of_unapplied(pending.ours + pending.others)


def _make_first_user(settings: NodeSettings) -> None:
    if settings.superuser is not None:
        try:
            make_first_user(*settings.superuser)
        except DatabaseFailure as error:
            # The owner may have yet to migrate the users' table.
            _log.warning("administrator_not_made", detail=str(error))


def _keep_files_private(settings: NodeSettings) -> None:
    """Restrict the permissions that an earlier release or a restored backup left on our files."""
    names = (KEY_FILE, SECRET_FILE, ELSEWHERE_FILE)
    keep_private(*(settings.data_dir / name for name in names))
    if connections[settings.database_alias].vendor != "sqlite":
        # Opening a SQLite file makes it private, but nobody opens it after a move to PostgreSQL.
        keep_private(*files_of(settings.data_dir / SQLITE_FILE))


class DatabaseState:
    """The node's database during one start: it takes an epoch, loads, and creates the journal."""

    def __init__(
        self, config: Config, *, alias: str, after_epoch: int, lock_timeout: float
    ) -> None:
        """`after_epoch`: the latest epoch that others have seen; they ignore lower ones.

        `lock_timeout`: seconds to wait for a database that another process has locked.
        """
        self._config, self._alias = config, alias
        self._lock_timeout = lock_timeout
        self._given_up = threading.Event()
        self.epoch = after_epoch
        """The epoch of this start, once `load` has taken it."""

    def load(self) -> Iterator[Restored | Loaded]:
        """See `EngineComponents.load`."""
        alias, begun = self._alias, self._begin_epoch()
        self.epoch = begun.epoch
        yield from map(Restored, restore_entries(alias=alias))
        yield from restore_hashes(alias=alias)
        peers, damaged = load_peers(alias=alias), load_damaged(alias=alias)
        started = Started(begun.incarnation, peers, begun.sync_status, damaged)
        yield Loaded(started, load_history(alias=alias))

    def _begin_epoch(self) -> Epoch:
        """Take the node over, once no other process is in the middle of a transaction.

        A process that was paused there keeps SQLite locked until it continues or is killed. We do
        not kill it: its process id may belong to another process by now.
        """
        deadline, wall = monotonic() + self._lock_timeout, instant().wall
        node_id, cluster = self._config.node_id, self._config.admission.cluster
        while True:
            try:
                return begin_epoch(
                    node_id, wall, after_epoch=self.epoch, cluster=cluster, alias=self._alias
                )
            except ConfigurationError as error:
                if monotonic() >= deadline or self._given_up.is_set():
                    raise
                _log.warning("take_over_waits", detail=str(error))
                self._given_up.wait(_RETRY_INTERVAL)

    def give_up(self) -> None:
        """Stop retrying the takeover; the attempt under way may still succeed."""
        self._given_up.set()

    def journal(self, committed: Committed, failed: Failed) -> DatabaseJournal:
        """Return the journal of this start."""
        return DatabaseJournal(
            committed, failed, epoch=self.epoch, alias=self._alias, node_id=self._config.node_id
        )
