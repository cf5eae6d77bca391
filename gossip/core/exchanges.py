"""Dispatches exchanges (point-to-point messages, such as pings) to their handlers."""

from collections.abc import Mapping

from gossip.core.machine.context import Context
from gossip.core.machine.links import Link
from gossip.core.peering.failure_detector import FailureDetector
from gossip.core.peering.heartbeats import Heartbeats
from gossip.core.peering.overlay import Topology
from gossip.core.replication.copies import CopyRequests, CopyResponder
from gossip.core.replication.handover import Handover
from gossip.core.spread.anti_entropy import AntiEntropy
from gossip.core.user_messages.outbound import UserMessages
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.verdicts.missing import MissingMembers
from gossip.core.wire import messages
from gossip.core.wire.messages import Body, Envelope, Round


class Exchanges:
    """Passes each exchange (a point-to-point message, such as a ping) to its handler.

    `sets` holds two anti-entropy components: `"data"` syncs the keys and values, and `"members"`
    syncs the member table. `Node` itself dispatches membership updates (`rows`) and authentication
    messages (`challenge` and `proof`).
    """

    def __init__(
        self,
        context: Context,
        table: MemberTable,
        sets: Mapping[str, AntiEntropy],
        *,
        handover: Handover,
        copies: CopyRequests,
        copy_responder: CopyResponder,
        user_messages: UserMessages,
        failure_detector: FailureDetector,
        heartbeats: Heartbeats,
        topology: Topology,
        missing: MissingMembers,
    ) -> None:
        self._context = context
        self._table = table
        self._sets = sets
        self._handover = handover
        self._copies = copies
        self._copy_responder = copy_responder
        self._user_messages = user_messages
        self._failure_detector = failure_detector
        self._heartbeats = heartbeats
        self._topology = topology
        self._missing = missing

    def receive(self, link: Link, message: Envelope, body: Body) -> None:  # noqa: C901  # one short case for each exchange
        """Handle a point-to-point message. Reject it if the peer is legacy or hasn't joined."""
        if not link.joined or not link.native:
            why = "The peer sent a request or a response before its signed `join` message."
            self._context.reject(link, "not-joined", why)
            return
        anti_entropy = self._sets[message.about]
        match body:
            case messages.Post():
                self._user_messages.receive(link, body)
            case Round():
                self._on_round(link, body)
            case messages.Keep():
                self._copy_responder.on_request(link, body)
            case messages.Kept():
                self._copies.on_response(link, body)
            case messages.RootExchange(root, leaving=True):
                self._handover.on_request(link, root)
            case messages.Pulled():
                self._handover.on_response(link, body)
            case messages.RootExchange(root, answer):
                anti_entropy.on_root(link, root, answer=answer)
            case messages.PageRequest() | messages.SketchRequest():
                anti_entropy.on_request(link, body)
            case messages.EntryPage() | messages.Cells():
                anti_entropy.on_response(link, body)
            case messages.Ping() as ping:
                self._failure_detector.on_ping(link, ping)
            case messages.Ack() as ack:
                self._heartbeats.on_ack(link)
                self._failure_detector.on_ack(link, ack)
            case messages.Eager(chosen):
                link.chosen_by_peer = chosen
            case messages.LinkRequest():
                self._topology.on_request(link)
            case messages.LinkList(links):
                self._topology.on_response(link, links)
            case messages.MissingRequest():
                self._missing.on_request(link, body)
            case messages.MissingList():
                self._missing.on_response(link, body)
            case _:
                self._context.refuse("exchange")

    def _on_round(self, link: Link, gossip_round: Round) -> None:
        self._table.read_clock(link, gossip_round.timestamp)
        for about, root in ("data", gossip_round.root), ("members", gossip_round.mroot):
            if root is not None:
                self._sets[about].on_root(link, root)
