"""Gossip rounds: at each `GOSSIP_INTERVAL`, a node compares its data with a few random peers.

A peer that runs gossipnode receives the root hashes of our data and of our member table. If the
peer's hashes differ, it downloads what it is missing (see `spread.anti_entropy`). A legacy
TypeScript peer can't compare root hashes, so `legacy.state_sync` handles its part of the round.
"""

from collections.abc import Callable

from gossip.core.machine.context import Context
from gossip.core.machine.links import Link
from gossip.core.replication.replica import Replica
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Round


class Rounds:
    """Starts a gossip round at each interval, calling `legacy_round` for chosen legacy peers."""

    def __init__(
        self,
        context: Context,
        table: MemberTable,
        replica: Replica,
        legacy_round: Callable[[Link], None],
    ) -> None:
        self._context = context
        self._table = table
        self._replica = replica
        self._legacy_round = legacy_round

    def start(self) -> None:
        """Schedule the first round.

        The delay is random, so that nodes that start together don't keep sending their rounds at
        the same moment.
        """
        context = self._context
        context.set_timer("round", context.rng.uniform(0, context.config.interval), self._run)

    def _run(self) -> None:
        context = self._context
        context.set_timer("round", context.config.interval, self._run)
        if not (chosen := self._choose_peers()):
            return
        context.stats.gossip_rounds += 1
        context.stats.last_gossip_time = context.now.wall
        if native := [link for link in chosen if link.native]:
            data, members = self._replica.broadcaster.state.root, self._table.broadcaster.state.root
            context.send(native, framed(Round(context.now.wall, data, members)))
        for link in chosen:
            if not link.native:
                self._legacy_round(link)

    def _choose_peers(self) -> list[Link]:
        """Choose up to `fanout` links at random.

        Don't skip peers that already have our data. Their health checks still need our root hash,
        to tell whether their data matches ours (see `replication.convergence`).
        """
        context = self._context
        links = context.links.best()
        if self._table.sparse:
            # Prefer peers that respond. After a network partition, pushed entries may not reach
            # this node. It then depends on its rounds, and must not waste them on dead connections.
            links = list(filter(self._table.broadcaster.is_responsive, links)) or links
        return context.rng.sample(links, min(context.config.fanout, len(links)))
