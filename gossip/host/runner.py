"""How a node starts and stops, under every server.

The process that wins the election is the *worker*: it runs the engine, and the others are its
clients. `rungossip --no-web` serves no HTTP, so it is either the worker or a standby.

    process                       role      starts by          stops by            see
    manage.py rungossip           SERVER    the command        a signal            `run_command`
    manage.py rungossip --no-web  WORKER    the command        a signal            `run_command`
    manage.py runserver           WEB       the command        a signal, an edit   `run_command`
    the node under daphne         WEB       Twisted's reactor  a signal            `application`
    the node under uvicorn,       SIBLING   ASGI lifespan      a signal; then the  `application`
      gunicorn and others                                        server gets it
    a site under daphne           IN_SITE   Twisted's reactor  the reactor's end   `embedded`
    a site under runserver        IN_SITE   Twisted's reactor  an abrupt exit      `embedded`
    a site under uvicorn,         IN_SITE   ASGI lifespan      ASGI lifespan       `embedded`
      gunicorn and others
    a site in development         DEVELOP-  its first write    the process's end   `development`
                                    MENT

A standalone node stops before its server, so that peers get its `leave`. An embedded node stops
after the last request of its site, and dials a peer to send `leave`.

Without Redis, all of these processes stand for election. With Redis, only `--no-web` does, and the
others stay clients. Outside development, shells, commands and WSGI processes run no `Runner`: they
are always clients (`gossip.host.connect`).

A start takes the steps below. A stop may come at any step. It first keeps serving for
`GOSSIP_DRAIN_TIME`, except with `--no-web`, and then undoes the steps in reverse order. A process
that its server recycles first waits until another one holds the node's run-time tags
(`gossip.runtime.shared_tags`).

    1. Stand for election. If it loses, `--no-web` stands by, and any other process serves as a
       client; both stand again, and carry the tags of the node meanwhile.
    2. Take the node over and load its state. Nothing is served from a half-loaded state.
    3. Serve the other processes (`gossip.rpc`).
    4. Open the port of `rungossip`. Daphne listens from its start, and its requests wait.
    5. Dial the peers. At a stop the node hands its last writes over and sends `leave`; no `leave`
       if a standby with Redis goes on with the node.
    6. Run the project's jobs (`gossip.background`); clients run them too, `--no-web` does not.
       Publish changes on the channel layer (`gossip.layer`): beside the engine if the layer is
       shared, beside the jobs if it is in memory.

If the engine fails, a standalone process exits, and an embedded node tries again. The exception is
a node that has lost its database to another node: it stays down, and its process keeps running and
reports why.
"""

import asyncio
import os
from collections.abc import Awaitable, Coroutine
from contextlib import AbstractAsyncContextManager, AsyncExitStack, nullcontext, suppress
from pathlib import Path
from typing import Any, Final, TypeVar

from gossip import background
from gossip.conf import NodeSettings, data_dir
from gossip.conf.loading import unread_dotenv
from gossip.conf.tokens import tokens_file
from gossip.core.errors import ConfigurationError, GossipError
from gossip.core.stats import MemberView
from gossip.host import connect, process
from gossip.host.builder import EngineBuilder
from gossip.host.election import Election, by_lock
from gossip.host.launch import Role
from gossip.host.preparation import prepare_tables
from gossip.host.same_node import PortServed
from gossip.layer import publisher
from gossip.rpc import settings_check
from gossip.rpc.remote import RemoteNode
from gossip.rpc.tag_follower import TagFollower
from gossip.runtime import registry
from gossip.runtime.engine import Engine
from gossip.runtime.ports import DatabaseLost, Unavailable
from gossip.runtime.problems import register_problems
from gossip.runtime.shared_tags import REPLACED_WITHIN, SharedTags, TagTable
from gossip.runtime.tasks import Tasks, cancel, in_thread
from gossip.stores.pinned_file import pinned
from gossip.utils.log import get_logger
from gossip.utils.stderr import unblocked

STOP_WITHIN: Final = 4.5
"""Seconds that a stop may take after the drain time. The process must exit within five."""
MIN_BACKOFF: Final = 1.0
"""Seconds before an embedded node tries again; doubles with each failure to start."""
MAX_BACKOFF: Final = 60.0
REDIAL_WITHIN: Final = 2.0
"""Seconds that a stopping embedded node waits for a link on which it can leave. A dial and a `join`
take two round trips, or four with TLS."""

T = TypeVar("T")
Resource = AbstractAsyncContextManager[None]

_log = get_logger()


class NodeFailed(GossipError):
    """The node ended, or did not stop in time. The text is one line for the operator."""


class _Stopped(Exception):
    """Unwinds a start, at whichever step it waits."""


class Runner:
    """Starts, runs and stops the node in one process. Use it once, in one event loop."""

    def __init__(
        self,
        settings: NodeSettings,
        role: Role,
        *,
        server: Resource | None = None,
        redis: Resource | None = None,
    ) -> None:
        """`server` opens our port. `redis` runs a Redis of our own for as long as the node."""
        self._settings = settings
        self._role = role
        self._server = server or nullcontext()
        self._redis = redis or nullcontext()
        self._outer = AsyncExitStack()
        """What outlives the engine: Redis and the server."""
        self._jobs = Tasks()
        self._stop_requested = asyncio.Event()
        self._stopping = asyncio.Event()
        self._drain_for = 0.0
        self._backoff = MIN_BACKOFF
        self._tags: TagFollower | SharedTags | None = None
        self._recycled = False
        self._server_stopping = False
        self.signalled = False
        """Whether a signal has asked this node to stop."""
        self.tagged = asyncio.Event()
        """Set once this process holds tags that were set at run time."""
        self.started = asyncio.Event()
        """Set once this process serves, or an embedded node has failed to start."""

    def stop(self, *, drain: bool = False) -> None:
        """Make `run` end. `drain`: first serve for `GOSSIP_DRAIN_TIME`, as after a signal."""
        self.signalled |= drain
        self.note_stop_signal()
        # No load balancer polls a process without a port.
        if drain and self.started.is_set() and self._role is not Role.WORKER:
            self._drain_for = self._settings.drain_time / 1000
        self._stop_requested.set()

    def recycle(self) -> None:
        """Like `stop`, for a process that its server replaces, such as after `max_requests`."""
        # With Redis, a worker holds the tags, so a web process has none to hand over.
        self._recycled = self._settings.redis_url is None
        self._stop_requested.set()

    def note_stop_signal(self) -> None:
        """Make `recycle` wait for no other process, because the whole server may be stopping."""
        self._server_stopping = True

    async def run(self) -> None:
        """Take part in the node until `stop`. Raises `GossipError` if that fails."""
        if self._role is not Role.DEVELOPMENT:
            # In development, the process goes on as a client of whichever node runs next.
            registry.claim()
        if not self._role.is_guest:
            # Also in a worker, which has a socket for each watcher of its web processes.
            process.raise_limit()
        if not self._settings.embedded and (unread := unread_dotenv(os.environ, Path.cwd())):
            _log.warning("dotenv_ignored", detail=unread)
        task = asyncio.create_task(self._main())
        try:
            await _first(task, self._stop_requested.wait())
            if self._drain_for:
                await _first(task, registry.drain(self._drain_for))
            if self._recycled:
                # The site has shut down, and may have closed what its jobs need.
                await self._jobs.stop()
                await _first(task, self._hand_over_tags())
        finally:
            await self._jobs.stop()
            self._stopping.set()
            await asyncio.wait((task,), timeout=STOP_WITHIN)
        if not task.done():
            task.cancel()
            raise NodeFailed(f"the node did not stop within {STOP_WITHIN:g} seconds")
        task.result()

    async def _hand_over_tags(self) -> None:
        """Keep running until another process holds the run-time tags, which would else be lost."""
        try:
            async with asyncio.timeout(REPLACED_WITHIN):
                while not (self._server_stopping or self._tags is None or self._tags.release()):  # noqa: ASYNC110  # the holder changes
                    await asyncio.sleep(0.05)
        except TimeoutError:
            _log.warning("tags_not_carried", detail="no other process of the node has started")

    async def _main(self) -> None:
        async with self._outer:
            await self._outer.enter_async_context(self._redis)
            with suppress(_Stopped):
                in_site = self._role is Role.IN_SITE
                await (self._run_with_retries() if in_site else self._run_or_become_worker())

    async def _run_or_become_worker(self) -> None:
        try:
            await self._run_once()
        except PortServed as served:
            detail = f"{served}, so this one is a standby worker, as with `rungossip --no-web`"
            _log.info("running_as_worker", detail=detail)
            self._role, self._server = Role.WORKER, nullcontext()
            await self._run_once()

    async def _run_with_retries(self) -> None:
        """Restart after each failure: the site goes on without its node meanwhile."""
        while True:
            try:
                await self._run_once()
            except _Stopped:
                raise
            except GossipError as error:
                _log.error("node_failed", detail=str(error))
            except Exception:  # noqa: BLE001  # a bug of ours must not end the site
                _log.exception("node_failed")
            self._admit_requests()
            await self._wait(asyncio.sleep(self._backoff))
            self._backoff = min(2 * self._backoff, MAX_BACKOFF)

    async def _run_once(self) -> None:
        settings = self._settings
        if refusal := data_dir.refusal(settings):
            raise ConfigurationError(refusal)
        data_dir.warn_of_surprises(settings)
        if settings.tokens_file and (
            tokens := await self._wait(in_thread(lambda: tokens_file(settings)))
        ):
            register_problems(tokens.problems)
        self._tags = tag_follower = TagFollower(self.tagged.set, standby=self._role is Role.WORKER)
        async with AsyncExitStack() as held, AsyncExitStack() as until_won:
            # With Redis, only processes without a port stand for election.
            is_client = settings.redis_url is not None and self._role is not Role.WORKER
            # With Redis, a site's web process never runs the node, and must be able to read a
            # restored database without a restart. All other processes keep to their first file.
            if not (is_client and settings.embedded):
                # A site tries again after a failure, and its next attempt must not open a new file.
                retries = self._role is Role.IN_SITE
                held.enter_context(pinned(settings.database_alias, remember_loss=retries))
            if is_client:
                await self._serve_as_client(held, until_won, tag_follower)
                await self._wait(asyncio.Event().wait())
            # First, so that a standby with wrong settings fails now, and not when it is needed.
            builder = await self._wait(in_thread(lambda: EngineBuilder(settings)))
            election = await held.enter_async_context(_election_of(settings, self._role))
            remote = None
            if not await self._wait(election.campaign()):
                about = {"data_dir": str(settings.data_dir), "detail": election.why_lost}
                if self._role is Role.WORKER:
                    node = await self._wait(connect.connect(settings))
                    until_won.push_async_callback(node.close)
                    await self._follow(node, until_won, tag_follower)
                    _log.info("standing_by", **about)
                else:
                    _log.info("forwarding", **about)
                    remote = await self._serve_as_client(held, until_won, tag_follower)
                await self._wait(election.wait_won())
            tags = tag_follower.table
            await until_won.aclose()
            try:
                await self._lead(election, builder, remote, tags)
            except DatabaseLost as lost:
                # A retry, or an exit and a restart, would take the database back, and the two nodes
                # would alternate for ever. We keep a file lock, so our other processes stay out.
                registry.give_up(str(lost))
                await self._wait(asyncio.Event().wait())

    async def _serve_as_client(
        self, held: AsyncExitStack, until_won: AsyncExitStack, tag_follower: TagFollower
    ) -> RemoteNode:
        """Serve as a client of the process that runs the node, or without one."""
        node = await self._wait(connect.connect(self._settings))
        node.in_other_thread = connect.shared_node
        held.callback(registry.unregister, node)
        held.push_async_callback(node.close)
        await self._follow(node, until_won, tag_follower)
        try:
            await self._wait(node.client.wait_connected(connect.startup_timeout(self._settings)))
        except Unavailable as error:
            _log.warning("worker_missing", detail=str(error))
        await self._open_port()
        registry.register(node)
        self._admit_requests()
        return node

    async def _follow(self, node: RemoteNode, until_won: AsyncExitStack, tags: TagFollower) -> None:
        """Carry the tags of the process that runs the node, and compare our settings with it."""
        await until_won.enter_async_context(tags.following(node.client))
        comparing = Tasks()
        until_won.push_async_callback(comparing.stop)
        comparing.start(settings_check.follow(node.client, self._settings))

    async def _lead(
        self,
        election: Election,
        builder: EngineBuilder,
        remote: RemoteNode | None,
        tags: TagTable,
    ) -> None:
        """Run the engine. Requests go to the database through `remote` until it is loaded."""
        await self._wait(in_thread(lambda: prepare_tables(self._settings)))
        engine, database = await self._wait(in_thread(lambda: builder.build(election.last_epoch)))
        async with AsyncExitStack() as held:
            held.push_async_callback(engine.finish)
            held.callback(database.give_up)
            await self._wait(engine.prepare())
            engine.tags.begin(database.epoch, tags, self.tagged.set)
            self._tags = engine.tags
            await held.enter_async_context(election.lead(engine, database.epoch))
            held.push_async_callback(self._leave, engine, election)
            await self._open_port()
            if remote is not None:
                registry.unregister(remote)
            await engine.begin(development=self._role is Role.DEVELOPMENT)
            if any(self._published):
                publishing = Tasks()
                held.push_async_callback(publishing.stop)
                publishing.start(publisher.publish_shared(*self._published))
            self._backoff = MIN_BACKOFF
            self._admit_requests()
            await self._wait(engine.wait_failed())
            raise NodeFailed("the node failed and is stopped; the log says why")

    @property
    def _published(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """The prefixes of the keys and of the topics that go to the channel layer."""
        return self._settings.published_prefixes, self._settings.published_topics

    async def _leave(self, engine: Engine, election: Election) -> None:
        # Wait for a link even if the node is not ready yet: a process may take the node over while
        # its server stops, and a peer that has just got its `join` would miss the `leave`.
        if self._role is Role.IN_SITE and engine.error is None:
            await _wait_for_a_link(engine)
        # If a standby goes on with this node, the cluster need not notice.
        await engine.finish(leave=not election.has_successor)

    async def _open_port(self) -> None:
        server, self._server = self._server, nullcontext()
        if not self._role.is_guest and not self.started.is_set():
            process.freeze()
        await self._outer.enter_async_context(server)

    def _admit_requests(self) -> None:
        if self.started.is_set():
            return
        self.started.set()
        # After a stop, nobody would cancel the jobs.
        if self._settings.offline or not self._role.has_port or self._stopping.is_set():
            return
        background.start(self._jobs)
        if any(self._published):
            self._jobs.start(publisher.publish_in_memory(*self._published))

    async def _wait(self, step: Awaitable[T]) -> T:
        """Return the result of a step that may take long. A stop cancels it."""
        doing = asyncio.ensure_future(step)
        try:
            await _first(doing, self._stopping.wait())
        finally:
            await cancel(doing)
        if doing.cancelled():
            raise _Stopped
        return doing.result()


async def run_command(runner: Runner) -> int:
    """Run until a stop signal; return the exit code of the process.

    If it is not 0, one line on standard error says why.
    """
    process.on_stop(lambda _: runner.stop(drain=True))
    try:
        await runner.run()
    except GossipError as error:
        unblocked().write(f"gossipnode: {error}\n")
        return 1
    return 0


def _election_of(settings: NodeSettings, role: Role) -> AbstractAsyncContextManager[Election]:
    """Return the election of these settings. The end of the block frees what was won."""
    if settings.redis_url is None:
        return by_lock(settings, role)
    # Imports Redis and the channel layer, which other nodes do not need.
    from gossip.host.redis.lease_election import by_lease

    return by_lease(settings, settings.redis_url)


async def _first(kept: "asyncio.Future[Any]", other: Coroutine[Any, Any, object]) -> None:
    """Wait until either has ended, and cancel `other`."""
    waiting = asyncio.create_task(other)
    try:
        await asyncio.wait((kept, waiting), return_when=asyncio.FIRST_COMPLETED)
    finally:
        waiting.cancel()


async def _wait_for_a_link(engine: Engine) -> None:
    """Let the node dial a peer, since the server of a site closes all WebSockets before us."""
    with suppress(TimeoutError):
        async with asyncio.timeout(REDIAL_WITHIN):
            # This waits for the first dials of a node that has only just taken over.
            if any(view.record.gossip_endpoint for view in await _active(engine)):
                # Another process of the server may still carry a link, and close it at any moment.
                await engine.close_accepted_links()
            while True:
                # Sleep before the first check too: the node may not have seen its links close yet.
                await asyncio.sleep(0.05)
                active = await _active(engine)
                if not active or any(view.linked for view in active):
                    return


async def _active(engine: Engine) -> list[MemberView]:
    return [view for view in await engine.port.members() if view.status == "active"]
