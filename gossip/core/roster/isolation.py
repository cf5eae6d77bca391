"""Isolation: how a node lists the members while it receives nothing from any peer.

An isolated node shows every active member as suspected. It doesn't publish these suspicions,
because the fault is probably its own. The isolation ends once several members respond. Until then,
a member becomes active only when it responds itself or publishes a new record, because the silent
members may really have failed.

The node can't check on members that it can't connect to, such as those behind NAT. They are listed
as active again as soon as any peer responds, even if they have failed. Similarly, if many peers
respond together, the isolation ends for all members at once. A member that failed during the
isolation may then look active until the usual failure detection notices, which can take about 30
seconds.
"""

from gossip.core.machine.context import Context
from gossip.core.roster.member import Member, Status, Verdict
from gossip.core.roster.member_list import MemberList
from gossip.core.roster.sizes import FEW_PEERS

_ISOLATION_PERIODS = 3
"""How many probe periods must pass without any frame before a node considers itself isolated. The
delay keeps a brief outage from changing the member list. If the operator set `suspicion_timeout`,
that timeout applies instead."""


class Isolation:
    """Shows active members as suspected while this node is isolated (no peer responds).

    Such members are flagged as `unheard`. The flag is local, and is never gossiped.
    """

    def __init__(self, context: Context, table: MemberList) -> None:
        self._context = context
        self._table = table
        self.isolated = False

    def tick(self) -> None:
        """End this node's isolation once no member is shown as suspected because of it.

        At least one member must also be active.
        """
        if self.isolated and self._table.active() and not self.unheard():
            self.isolated = False

    def all_peers_silent(self) -> bool:
        """Return True if every peer is marked as silent, and no frame has arrived for a while."""
        config = self._context.config
        patience = _ISOLATION_PERIODS * config.probe_interval
        if config.suspicion_timeout_is_set:
            patience = config.suspicion_timeout
        return self._context.now.monotonic - self._table.heard_at >= patience and all(
            link.probe_failed_at > link.received for link in self._context.links.best()
        )

    def begin(self) -> None:
        """Show every active member as suspected."""
        self.isolated = True
        for member in list(self._table.active()):
            member.mark_unheard(self._context.now.wall)
            self._table.changed(member, "no peer responds, so this node may be cut off")

    def on_heard_again(self, heard: Member) -> None:
        """Handle a frame from a previously silent member, which may end our isolation.

        That member is no longer suspected because of the isolation. The same applies to all others
        once `FEW_PEERS` members respond.
        """
        self._clear_unheard(heard)
        if not self.isolated:
            return
        over = sum(member.responsive for member in self._table.active()) >= FEW_PEERS
        for member in self.unheard():
            if self._context.links.linked(member.record.node_id) and not over:
                self._table.probe_now(member.record.node_id)
            elif over or member.url is None or member.unreachable:
                # Stop showing this member as suspected, because our isolation is over or we can't
                # connect to the member to check on it. During the isolation, `Overlay` checks on
                # the other unconnected members by connecting to them.
                self._clear_unheard(member)

    def unheard(self) -> list[Member]:
        """Return the members that are shown as suspected only because this node is isolated."""
        suspected = self._table.with_status(Status.SUSPECTED)
        return [each for each in suspected if each.verdict is Verdict.ALIVE]

    def _clear_unheard(self, member: Member) -> None:
        if member.unheard:
            member.mark_heard()
            self._table.changed(member, "a peer responds again")
