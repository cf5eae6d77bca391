"""Bootstrap: decides whether a node without the state may found a new cluster.

Theory of operation. A node that has met no peer with the state checks its bootstrap peers. The
first row that matches decides:

    one refuses us, or we refuse it    a cluster is there: do not found
    its redirect leads nowhere         a cluster may be there: do not found (see `redirects`)
    a peer is fetching                 it has found a cluster: wait for it
    all are linked, and none waits     found, once we know that all members are new
    some are silent                    be provisional, and found after `found_after`

A host name that resolves to several nodes counts as silent, since another node behind it may have
the state. Each root says what its node waits for, so that no node founds a cluster while a peer
must wait.

A bootstrap URL counts as connected only if it equals the `GOSSIP_PUBLIC_URL` of a peer or of this
node. Any other URL counts as silent, so a new cluster that uses one never starts if
`GOSSIP_FOUND_AFTER` is `never`.

If a peer redirects this node to a URL that doesn't work, the node stays unready, and its health
check reports the URL and the error. The peer counts as silent again 30 seconds after its last
redirect.

A root travels only one link, so it says nothing of a member that we cannot reach. A node that lacks
only such links *offers* to found: it signs a hash of all active members into its record. It founds
once each of them has made the same offer. Then none had the state or waited for anybody when it
signed, and none had a peer outside this set, so no chain of links led to the state. A cluster of
more than 64 nodes would need too many rows for that, so there a node checks only its peers.
"""

from collections.abc import Iterator
from hashlib import sha256

import msgspec

from gossip.core.abbreviation import abbreviate
from gossip.core.context import Context
from gossip.core.health import Problem
from gossip.core.members.dial_scheduler import DialScheduler
from gossip.core.members.member import Status
from gossip.core.members.member_table import MemberTable
from gossip.core.members.reconnect import Reconnector
from gossip.core.replica.anti_entropy import AntiEntropy
from gossip.core.replica.digests import REFUSED, SILENT, Stage
from gossip.core.replica.phases import Phase, Trigger
from gossip.core.wire.fields import to_json

SEARCH = 2.0
"""Seconds before a node is provisional. Reads wait a little longer than this."""
LONGEST_SEARCH = 10.0
"""Seconds before a node is provisional while a node that it dialed has not said who it is. Legacy
nodes never say so on that link."""
STEP = 0.2
"""Seconds between two steps of the search."""


class Bootstrap:
    """The search of a node that has met no peer with the state."""

    def __init__(
        self,
        context: Context,
        table: MemberTable,
        dials: DialScheduler,
        reconnector: Reconnector,
        rows: AntiEntropy,
    ) -> None:
        self._context = context
        self._table = table
        self._dials = dials
        self._reconnector = reconnector
        self._rows = rows
        self._silence = 0.0
        """Seconds of silence, counted in steps, so that time spent suspended does not count."""

    @property
    def _met_cluster(self) -> bool:
        """Whether this store has a part of a cluster's state, and so knows that there is one."""
        return self._context.sync_status.contact is not None

    def waits_for(self) -> str:
        """Why this node may not found a cluster yet: the value for `Root.waits`."""
        if self._dials.refusals():
            return REFUSED
        missed = self._met_cluster and self._table.any_silent()
        return SILENT if missed or self._dials.silent_bootstrap() else ""

    def step(self) -> Trigger:
        """Take one step of the search. Call it every `STEP` seconds."""
        links = self._context.links
        roots = [root for link in links.native() if (root := link.sync("data").root) is not None]
        waits = {self.waits_for(), *(root.waits for root in roots)} - {""}
        fetching = any(root.stage is Stage.FETCHING for root in roots)
        # Most clusters found within `SEARCH`, and so need no further rows.
        self.offer(willing=not (waits or fetching) and self._silence >= SEARCH)
        if REFUSED in waits or fetching:
            self._silence = 0.0
            return Trigger.REFUSAL if REFUSED in waits else Trigger.UNDECIDED
        if not waits and self._all_are_new():
            return Trigger.FOUND
        waited, self._silence = self._silence, self._silence + STEP
        if waited < SEARCH:
            self._dials.redial_bootstrap()
        joining = any(link.dialed is not None and not link.joined for link in links)
        if joining and waited < LONGEST_SEARCH:
            return Trigger.UNDECIDED
        # A node that has redirected us is not silent. Until the connection to its public URL
        # succeeds or fails, don't start a cluster or report keys as missing.
        if self._dials.redirects.unresolved():
            return Trigger.UNDECIDED
        if waited >= self._context.config.found_after:
            return Trigger.FOUND
        return Trigger.UNDECIDED if self._met_cluster or waited < SEARCH else Trigger.SILENCE

    def offer(self, *, willing: bool) -> None:
        """Make, update or withdraw our offer to found a cluster."""
        context, founders = self._context, ""
        if willing and not (self._table.sparse or self._table.linked_to_all()):
            ids = [context.me.node_id, *(it.record.node_id for it in self._table.active())]
            founders = sha256(to_json(sorted(ids))).hexdigest()[:16]
        if founders != context.me.founders:
            context.me = msgspec.structs.replace(context.me, founders=founders)
            self._table.own.renew()

    def _all_are_new(self) -> bool:
        """Whether no member has the state, given that no peer has it."""
        table, ours = self._table, self._context.me.founders
        if table.sparse:
            return self._reconnector.knows_members()
        if any(it.heard_through for it in table.with_status(Status.SUSPECTED)):
            # It may be alive behind a firewall, and about to refute that.
            return False
        if ours:
            return all(it.record.founders == ours for it in table.active())
        # A peer with no more rows than we have may still know a member that we do not.
        return self._reconnector.knows_members() and self._rows.pull_once_from_all()

    def reasons(self) -> Iterator[str]:
        """The health reason of a node that searches."""
        if self._context.phase is Phase.REFUSED:
            refusals = [f"{url} ({cause})" for url, cause in self._dials.refusals()]
            where = abbreviate(refusals, str) or "a peer's bootstrap peer"
            yield Problem.REFUSED.reason(
                f"a cluster is there, but this node cannot join it: {where}"
            )
        elif self._context.phase is Phase.PROVISIONAL:
            silent = (
                abbreviate(self._dials.silent_bootstrap(), str) or "a node that a peer waits for"
            )
            yield Problem.PROVISIONAL.reason(
                f"{silent} may have the state; {self._next_step_text()}"
            )
        elif self._met_cluster:
            yield Problem.CATCHING_UP.reason(
                f"no peer has the rest of the state; {self._next_step_text()}"
            )
        else:
            yield Problem.CATCHING_UP.reason("this node looks for a peer that has the state")

    def _next_step_text(self) -> str:
        after = self._context.config.found_after
        if after == float("inf"):
            return "this node waits, since GOSSIP_FOUND_AFTER is never"
        return f"this node founds a cluster after {after:g} s of silence"
