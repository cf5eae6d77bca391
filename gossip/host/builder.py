"""Builds the engine by connecting the protocol core, the database and the network transport.

No other module imports all three directly.
"""

import os
import threading
from collections.abc import Iterator
from random import SystemRandom
from time import monotonic
from typing import Final

from gossip.conf import NodeSettings
from gossip.conf.admission_files import AdmissionFiles, startup_warnings
from gossip.conf.mistakes import fixed_limits
from gossip.core.errors import ConfigurationError
from gossip.core.machine.config import Config
from gossip.core.machine.events import Restored, Started
from gossip.core.node import Node
from gossip.logs.logger import get_logger
from gossip.runtime.engine import Engine, EngineComponents, Loaded
from gossip.runtime.interfaces import OnCommit, OnFailure
from gossip.runtime.timers import instant
from gossip.stores.identity import resolve
from gossip.stores.journal import DatabaseJournal
from gossip.stores.loading import (
    Epoch,
    begin_epoch,
    load_damaged,
    load_history,
    load_peers,
    restore_entries,
    restore_hashes,
)
from gossip.transport.client import WebsocketDialer
from gossip.transport.fetcher import HttpFetcher
from gossip.transport.resolver import Resolver
from gossip.transport.tls import PeerTls

TAKEOVER_TIMEOUT: Final = 60.0
"""Seconds that a worker with Redis waits during a takeover if the database is locked."""
_RETRY_INTERVAL: Final = 0.25

_log = get_logger()


class EngineBuilder:
    """Builds the engine from the node's settings.

    The constructor and `build` both block, and can raise `ConfigurationError`.
    """

    def __init__(self, settings: NodeSettings) -> None:
        """Read the cluster keys file, the members file and the TLS certificates.

        Unlike `build`, this may be called before the process has been elected to run the node.
        """
        self._settings = settings
        self._files = AdmissionFiles(settings)
        self._tls = PeerTls(settings.ca_file, settings.client_cert_file)

    def build(self, last_epoch: int) -> tuple[Engine, DatabaseState]:
        """Assemble the engine.

        Only the process that has won the election may call this, after `prepare_tables`.
        """
        settings, files = self._settings, self._files
        identity = resolve(settings.node_id, settings.node_state_file, settings.data_dir)
        _log.info("node", node_id=identity.node_id, id_from=identity.source, pid=os.getpid())
        if fixed := " ".join(fixed_limits(settings)):
            _log.info("fixed_limits", detail=fixed)
        # Reload the cluster keys file and the members file, which may have changed while this
        # process was a standby.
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
        own_user_only = settings.local_peers_only and not settings.local_http
        components = EngineComponents(
            config=config,
            # Use secure random numbers, because authentication challenges must be unique and
            # unpredictable.
            node=Node(config, SystemRandom()),
            load=database.load,
            journal=database.journal,
            dialer=WebsocketDialer(
                resolver, self._tls, admission=settings.admission, own_user_only=own_user_only
            ),
            fetcher=HttpFetcher(resolver, self._tls),
            offline_dir=settings.offline,
            rules=files if settings.cluster_keys_file or settings.members_file else None,
            follow_tls=self._tls.follow,
            copies=settings.copies,
        )
        return Engine(components), database


class DatabaseState:
    """The node's database during one start of the engine.

    This class takes the database over by beginning a new epoch, loads the stored data, and then
    creates the journal that writes in that epoch. The *epoch* is a counter in the database that
    increases at each start. A worker with an older epoch can no longer write.

    Args:
        config: The configuration of the node.
        alias: The alias of the node's database.
        after_epoch: The latest epoch that other processes have seen. They ignore a worker with a
            lower epoch, so the new epoch will be greater than this one.
        lock_timeout: How many seconds to wait if another process has locked the database.
    """

    def __init__(
        self, config: Config, *, alias: str, after_epoch: int, lock_timeout: float
    ) -> None:
        self._config, self._alias = config, alias
        self._lock_timeout = lock_timeout
        self._given_up = threading.Event()
        self.epoch = after_epoch
        """The latest known epoch. Once `load` has begun a new epoch, this is the new one."""

    def load(self) -> Iterator[Restored | Loaded]:
        """Begin a new epoch, and then yield the stored data in chunks, ending with `Loaded`.

        The epoch must begin first, because the previous worker can write until then. The list of
        damaged keys must be read after the entries, because damaged rows are quarantined while the
        entries are read.
        """
        alias, begun = self._alias, self._begin_epoch()
        self.epoch = begun.epoch
        yield from map(Restored, restore_entries(alias=alias))
        yield from restore_hashes(alias=alias)
        peers, damaged = load_peers(alias=alias), load_damaged(alias=alias)
        started = Started(begun.incarnation, peers, begun.sync_status, damaged)
        yield Loaded(started, load_history(alias=alias), begun.tags)

    def _begin_epoch(self) -> Epoch:
        """Take the database over by beginning a new epoch, retrying until `lock_timeout` expires.

        A process that was paused during a transaction keeps SQLite locked until it resumes or is
        killed. We don't kill that process, because its process ID may have been reused by now.
        """
        deadline, wall = monotonic() + self._lock_timeout, instant().wall
        node_id, cluster = self._config.node_id, self._config.admission.cluster
        while True:
            try:
                return begin_epoch(
                    node_id,
                    wall,
                    after_epoch=self.epoch,
                    cluster=cluster,
                    configured_tags=self._config.tags,
                    alias=self._alias,
                )
            except ConfigurationError as error:
                if monotonic() >= deadline or self._given_up.is_set():
                    raise
                _log.warning("take_over_waits", detail=str(error))
                self._given_up.wait(_RETRY_INTERVAL)

    def give_up(self) -> None:
        """Make `load` stop retrying if the database is locked.

        An attempt that is already running may still succeed.
        """
        self._given_up.set()

    def journal(self, committed: OnCommit, failed: OnFailure) -> DatabaseJournal:
        """Return a journal that writes to the database in the epoch that `load` began."""
        return DatabaseJournal(
            committed, failed, epoch=self.epoch, alias=self._alias, node_id=self._config.node_id
        )
