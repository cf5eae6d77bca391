"""Decides whether a node that doesn't have the cluster's data may bootstrap a new cluster.

The code also calls this "founding" a cluster. A node that hasn't found a peer with the data checks
its bootstrap peers. The first matching case applies:

1. A bootstrap peer rejects this node, or this node rejects that peer. A cluster exists, so don't
   bootstrap.
2. A bootstrap peer redirects to a URL that doesn't work (see `redirects`). A cluster may exist, so
   don't bootstrap.
3. A peer is downloading the data. That peer has found a cluster, so wait.
4. All bootstrap peers are connected, and no peer is waiting. Bootstrap as soon as we know that no
   member has the data.
5. Some bootstrap peers are silent. Become provisional, and keep waiting. Bootstrap after
   `found_after` only if the operator has set it.
6. Every bootstrap URL answers, but some are *ambiguous*. Become provisional, and bootstrap once
   this has lasted for `found_after`.

A bootstrap URL counts as connected only if it has the same address as the `GOSSIP_PUBLIC_URL` of a
peer or of this node. If there are several bootstrap URLs, a host name that answers and has never
resolved to anything but that address counts too, unless another of the URLs resolves to it.

Any other URL that answers is ambiguous, because it may resolve to several nodes, and any of those
may have the data. It counts as silent if the operator has set `found_after`, or if this node has
been in contact with a cluster's data before. In that last case, the node waits without becoming
provisional.

Each node includes its reason for waiting in its root hash, so that its peers wait too. If a peer
reports that it is in case 1, 2, 5 or 6, that case also applies to this node.

If the only bootstrap URL is this node's own, the node first dials that URL, in case its settings
were copied from a running node. It bootstraps if it reaches itself, or if nobody answers.

If a peer redirects this node to a URL that doesn't work, the node stays unready, and its health
check reports the URL and the error. The peer counts as silent again 30 seconds after its last
redirect.

Root hashes aren't forwarded, so they reveal nothing about members that we can't connect to. If only
such members prevent a decision, the node *offers* to bootstrap: it publishes a hash of the IDs of
all active members in its signed descriptor. It bootstraps once all of those members have made the
same offer. This is safe because, when each member signed its offer, it didn't have the data, wasn't
waiting for another node, and had no peer outside this group. So no chain of connections led to the
data. In a cluster of more than 64 nodes, offers would cause too many membership updates, so a node
checks only its peers.
"""

from collections.abc import Iterator
from hashlib import sha256
from math import inf

import msgspec

from gossip.core.fields import to_json
from gossip.core.health import Problem
from gossip.core.helpers.abbreviation import abbreviate
from gossip.core.helpers.durations import describe_duration
from gossip.core.machine.context import Context
from gossip.core.machine.effects import NoticeKind
from gossip.core.peering.dial_failures import explain_failure, summarize
from gossip.core.peering.dial_scheduler import DialScheduler
from gossip.core.peering.reconnect import Reconnector
from gossip.core.replica.digests import AMBIGUOUS, REFUSED, SILENT, Stage
from gossip.core.replica.phases import Phase, Trigger
from gossip.core.roster.member import Status
from gossip.core.spread.anti_entropy import AntiEntropy
from gossip.core.verdicts.member_table import MemberTable

SEARCH_TIME = 2.0
"""How many seconds a new node searches for its cluster before it becomes provisional, which means
that it serves responses marked as stale. A read of a missing key waits slightly longer than this.
"""
MAX_SEARCH_TIME = 10.0
"""The search for a cluster is extended up to this many seconds while we wait for a node that we
dialed to identify itself. The wait needs a limit, because a TypeScript node never identifies itself
on a connection that we opened.
"""
STEP = 0.2
"""The interval in seconds at which `Bootstrap.step` is called."""


class Bootstrap:
    """Waits for a peer that has the cluster's data, and decides when to bootstrap instead."""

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
        """How many seconds this node has searched. A refusal or a downloading peer resets it.

        `step` adds `STEP` instead of reading the clock, so that time in which the process was
        suspended doesn't count.
        """
        self._ambiguous_for = 0.0
        """For how many seconds in a row only ambiguous URLs have kept this node waiting."""

    @property
    def _met_cluster(self) -> bool:
        """Whether this node has ever started a cluster, or found a peer with a cluster's data."""
        return self._context.sync_status.contact is not None

    def waits_for(self) -> str:
        """Return this node's own reason for waiting: `REFUSED`, `SILENT`, `AMBIGUOUS` or ""."""
        if self._dials.refusals():
            return REFUSED
        if not (urls := self._dials.silent_bootstrap()):
            return SILENT if self._met_cluster and self._table.any_silent() else ""
        if self._met_cluster or self._context.config.found_after_is_set:
            return SILENT
        return AMBIGUOUS if all(map(self._dials.answers, urls)) else SILENT

    def step(self) -> Trigger:
        """Check whether to keep waiting or to bootstrap. Call this every `STEP` seconds."""
        links = self._context.links
        roots = [root for link in links.native() if (root := link.sync("data").root) is not None]
        waits = {self.waits_for(), *(root.waits for root in roots)} - {""}
        fetching = any(root.stage is Stage.FETCHING for root in roots)
        checking = self._dials.checks_own_url() and self._silence < MAX_SEARCH_TIME
        # Offer to start a new cluster only after `SEARCH_TIME` seconds. Most clusters have started
        # by then, and each offer costs a membership update.
        self.offer(willing=not (waits or fetching or checking) and self._silence >= SEARCH_TIME)
        # A member that we aren't connected to can't tell us that it waits for a silent peer.
        hears_all = self._table.sparse or self._table.linked_to_all()
        only_ambiguous = waits == {AMBIGUOUS} and hears_all and not fetching
        self._ambiguous_for = self._ambiguous_for + STEP if only_ambiguous else 0.0
        if REFUSED in waits or fetching:
            self._silence = 0.0
            return Trigger.REFUSAL if REFUSED in waits else Trigger.UNDECIDED
        if not (waits or checking) and self._all_are_new():
            return Trigger.FOUND
        waited, self._silence = self._silence, self._silence + STEP
        if waited < SEARCH_TIME:
            self._dials.redial_bootstrap()
        joining = any(link.dialed is not None and not link.joined for link in links)
        if checking or (joining and waited < MAX_SEARCH_TIME):
            return Trigger.UNDECIDED
        # A node that redirected us is running, and may have the data. Until we connect to it or the
        # redirect expires, don't start a cluster or report keys as missing.
        if self._dials.redirects.unresolved():
            return Trigger.UNDECIDED
        config = self._context.config
        if (waited if config.found_after_is_set else self._ambiguous_for) >= config.found_after:
            return Trigger.FOUND
        return Trigger.UNDECIDED if self._met_cluster or waited < SEARCH_TIME else Trigger.SILENCE

    def log_new_cluster(self) -> None:
        """Explain why this node has started a cluster, if its only bootstrap peer is itself."""
        config = self._context.config
        url = config.gossip_endpoint
        if config.lists_only_itself and url is not None and not self._table.at(url):
            detail = (
                f"The only bootstrap peer, {url}, is this node's own URL, so this node is starting"
                " a new cluster. To join an existing cluster instead, set GOSSIP_BOOTSTRAP_PEERS to"
                " the URL of one of its nodes."
            )
            self._context.notice(NoticeKind.NEW_CLUSTER, url, detail)

    def offer(self, *, willing: bool) -> None:
        """Publish, update or withdraw this node's offer to start a new cluster.

        The offer is the `founders` field of our member record: a hash of the active members' IDs.
        """
        context, founders = self._context, ""
        if willing and not (self._table.sparse or self._table.linked_to_all()):
            ids = [context.me.node_id, *(it.record.node_id for it in self._table.active())]
            founders = sha256(to_json(sorted(ids))).hexdigest()[:16]
        if founders != context.me.founders:
            context.me = msgspec.structs.replace(context.me, founders=founders)
            self._table.own.renew()

    def _all_are_new(self) -> bool:
        """Return True if all members appear to be new, so none has existing data to download.

        The caller must already have checked the members that we are directly connected to.
        """
        table, ours = self._table, self._context.me.founders
        if table.sparse:
            return self._reconnector.knows_members()
        if any(it.heard_through for it in table.with_status(Status.SUSPECTED)):
            # A suspected member that we know only through other nodes may be alive behind a
            # firewall, and about to refute the suspicion.
            return False
        if ours:
            return all(it.record.founders == ours for it in table.active())
        # Pull the member list from every peer whose list differs from ours. Even a shorter list may
        # include a member that we don't know.
        return self._reconnector.knows_members() and self._rows.pull_once_from_all()

    def reasons(self) -> Iterator[str]:
        """Yield a health warning that explains why this node is still looking for the data."""
        if self._context.phase is Phase.REFUSED:
            yield self._refusal()
        elif self._context.phase is Phase.PROVISIONAL:
            silent = abbreviate(self._dials.silent_bootstrap(), str)
            awaited = silent or "another node's bootstrap peer"
            if self._ambiguous_for:
                awaited = f"a node with data through {silent or 'the bootstrap URL of a peer'}"
            elif self._dials.failing_bootstrap() and not self._context.links.best():
                awaited = "a bootstrap peer"  # The reason `bootstrap` gives the URL.
            yield self._waiting(
                Problem.PROVISIONAL,
                f"This node is new, and isn't ready until it reaches {awaited}.",
            )
        elif self._met_cluster:
            yield self._waiting(
                Problem.CATCHING_UP,
                "No connected peer has the rest of the cluster's data. Start a node that has it.",
            )
        else:
            yield Problem.CATCHING_UP.reason(
                "This node is looking for a peer that has the cluster's data."
            )

    def _refusal(self) -> str:
        refusals = self._dials.refusals()
        if any(url in self._dials.refused for url, _ in refusals):
            found = "A cluster already exists"
        else:
            # A redirect shows only that a node is running. That node may be new, and waiting for
            # us.
            found = "Another node is running and may have data"
        unknown = "One of this node's peers can't join that node. Check the peers' health."
        why = summarize([explain_failure(url, cause) for url, cause in refusals] or [unknown])
        return Problem.REFUSED.reason(f"{found}, so this node waits. {why}")

    def _waiting(self, problem: Problem, detail: str) -> str:
        """Report a problem, followed by what this node will do if it finds no peer."""
        after = self._context.config.found_after
        if after == inf:
            plan = "This node keeps waiting, because GOSSIP_FOUND_AFTER is never."
        elif self._context.config.found_after_is_set:
            plan = (
                f"After {describe_duration(after)} without a response (GOSSIP_FOUND_AFTER), this"
                " node starts a new cluster."
            )
        elif self._ambiguous_for:
            plan = f"If it finds none within {describe_duration(after)}, it starts a new cluster."
        else:
            plan = (
                "This node keeps waiting. To start a new cluster instead, set GOSSIP_FOUND_AFTER."
            )
        return problem.reason(f"{detail} {plan}")
