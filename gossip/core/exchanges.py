"""Passes each exchange of a native node to the part that handles it."""

from collections.abc import Mapping

from gossip.core.context import Context
from gossip.core.links import Link
from gossip.core.members.failure_detector import FailureDetector
from gossip.core.members.member_table import MemberTable
from gossip.core.members.missing import MissingMembers
from gossip.core.members.overlay import Topology
from gossip.core.posts.outbound import UserMessages
from gossip.core.replica.anti_entropy import AntiEntropy
from gossip.core.replica.copies import CopyRequests, CopyResponder
from gossip.core.replica.handover import Handover
from gossip.core.wire import messages
from gossip.core.wire.messages import Body, Envelope, Round


class Exchanges:
    """Routes exchanges. `sets` has the repair of the data and that of the members, by name."""

    def __init__(
        self,
        context: Context,
        table: MemberTable,
        sets: Mapping[str, AntiEntropy],
        *,
        handover: Handover,
        copies: CopyRequests,
        keeper: CopyResponder,
        posts: UserMessages,
        probes: FailureDetector,
        graph: Topology,
        missing: MissingMembers,
    ) -> None:
        self._context = context
        self._table = table
        self._sets = sets
        self._handover = handover
        self._copies = copies
        self._keeper = keeper
        self._posts = posts
        self._probes = probes
        self._graph = graph
        self._missing = missing

    def receive(self, link: Link, message: Envelope, body: Body) -> None:  # noqa: C901  # one short case for each exchange
        """Handle an exchange of a native node. A peer that has not joined gets no answer."""
        if not link.joined or not link.native:
            self._context.refuse("not-joined")
            return
        repair = self._sets[message.about]
        match body:
            case messages.Post():
                self._posts.receive(link, body)
            case Round():
                self._round_came(link, body)
            case messages.Keep():
                self._keeper.on_request(link, body)
            case messages.Kept():
                self._copies.on_response(link, body)
            case messages.RootExchange(root, leaving=True):
                self._handover.on_request(link, root)
            case messages.Pulled():
                self._handover.pulled(link, body)
            case messages.RootExchange(root, answer):
                repair.on_root(link, root, answer=answer)
            case messages.PageRequest() | messages.SketchRequest():
                repair.on_request(link, body)
            case messages.EntryPage() | messages.Cells():
                repair.on_response(link, body)
            case messages.Ping() as ping:
                self._probes.pinged(link, ping)
            case messages.Ack() as ack:
                self._acked(link, ack)
            case messages.LinkRequest():
                self._graph.on_request(link)
            case messages.LinkList(links):
                self._graph.on_response(link, links)
            case messages.MissingRequest():
                self._missing.on_request(link, body)
            case messages.MissingList():
                self._missing.on_response(link, body)
            case _:
                self._context.refuse("exchange")

    def _acked(self, link: Link, ack: messages.Ack) -> None:
        if link.owes_heartbeat:
            link.owes_heartbeat = False
            self._table.beat(link, None)
        self._probes.acked(link, ack)

    def _round_came(self, link: Link, told: Round) -> None:
        self._table.beat(link, told.timestamp)
        for about, root in ("data", told.root), ("members", told.mroot):
            if root is not None:
                self._sets[about].on_round(link, root, told.timestamp)
