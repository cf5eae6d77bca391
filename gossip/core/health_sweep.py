"""The health sweep: once a second, a node checks its members and its links.

The sweep applies the timeouts of suspected and lost members, closes links that no longer work, and
opens the links that are missing. It also runs periodic work for other components, so that an
idle process has to wake up only once for all of them.
"""

from collections.abc import Callable, Sequence

from gossip.core.machine.config import MIN_IDLE_TIMEOUT, SWEEP_INTERVAL
from gossip.core.machine.context import CloseCode, Context, next_due
from gossip.core.machine.links import Link
from gossip.core.peering.dial_scheduler import DialScheduler
from gossip.core.peering.overlay import Overlay
from gossip.core.peering.reconnect import Reconnector
from gossip.core.roster.eager_links import choose_eager_links
from gossip.core.roster.slow_links import SlowLinks
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Ping


class HealthSweep:
    """Runs the periodic checks of a node.

    Args:
        ticks: The periodic work of other components. Each sweep calls these functions in order,
            and then checks the links.
        may_be_silent: Returns whether a link may stay silent because its peer may be a legacy node.
    """

    def __init__(
        self,
        context: Context,
        table: MemberTable,
        ticks: Sequence[Callable[[], None]],
        *,
        may_be_silent: Callable[[Link], bool],
        slow_links: SlowLinks,
        reconnector: Reconnector,
        overlay: Overlay,
        dials: DialScheduler,
    ) -> None:
        self._context = context
        self._config = context.config
        self._table = table
        self._ticks = ticks
        self._may_be_silent = may_be_silent
        self._slow_links = slow_links
        self._reconnector = reconnector
        self._overlay = overlay
        self._dials = dials
        self._idle_timeout = max(context.config.suspicion_timeout, MIN_IDLE_TIMEOUT)
        self._due = 0.0

    def start(self) -> float:
        """Schedule the first sweep after a random delay, and return that delay in seconds."""
        context = self._context
        delay = context.rng.uniform(0, min(SWEEP_INTERVAL, self._config.probe_interval))
        self._due = context.now.monotonic + delay
        context.set_timer("tick", delay, self._run)
        return delay

    def _run(self) -> None:
        context, now = self._context, self._context.now.monotonic
        if now - self._due > SWEEP_INTERVAL:
            # This timer fired late, so record that the node stalled. The failure detector records
            # stalls too, but after a pause of the process its timer may fire later than this one.
            context.stalled_at = now
        self._due = next_due(self._due, SWEEP_INTERVAL, now)
        context.set_timer("tick", self._due - now, self._run)
        for tick in self._ticks:
            tick()
        for link in context.links:
            self._check_link(link)
        self._overlay.tick()
        choose_eager_links(context, self._table)
        self._dials.tick()

    def _check_link(self, link: Link) -> None:
        """Close a link if its peer doesn't read, doesn't join, or stays silent despite a ping."""
        waited, config = self._context.waited, self._config
        silence = waited(link.received)
        may_still_join = (
            link.joined or link.dialed is None or waited(link.opened) < config.heartbeat_interval
        )
        if (
            link.blocked_since is not None
            and waited(link.blocked_since) >= config.limits.blocked_for
        ):
            self._context.close(link, CloseCode.SLOW_READER, "slow reader")
        elif self._may_be_silent(link) or self._slow_links.explains_silence(link):
            return
        elif silence >= self._idle_timeout or not may_still_join:
            self._context.close(link, CloseCode.SILENT, "silent")
            self._reconnector.on_idle_timeout(link)
        elif silence >= self._idle_timeout / 2 and link.joined and link.native:
            self._keep_alive(link)

    def _keep_alive(self, link: Link) -> None:
        """Ping a silent peer, unless we did so recently.

        If every sweep sent a ping, a slow peer would have to respond to all of them later.
        """
        now = self._context.now.monotonic
        if now - link.timing.kept_alive_at >= self._idle_timeout / 3:
            link.timing.kept_alive_at = now
            self._context.send([link], framed(Ping()))
