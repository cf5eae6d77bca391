"""Protects an id that is the hash of a node key from records with another key."""

from math import inf

from gossip.core.bounded import BoundedDict
from gossip.core.context import Context
from gossip.core.members.admission_rules import Admission
from gossip.core.members.member import Member, Verdict, record_of
from gossip.core.members.member_list import MemberList
from gossip.core.members.record import PeerRecord, bound_id
from gossip.core.members.unlisted import UnlistedRows


class ReservedIds:
    """The ids that only the owner of their key may use, while proofs are required."""

    def __init__(self, context: Context, table: MemberList, unlisted: UnlistedRows) -> None:
        self._context = context
        self._table = table
        self._unlisted = unlisted
        self._owned_until = BoundedDict[str, float](context.config.limits.members)
        """Ids that are the hash of a key, with the monotonic seconds until which we remember that.
        The row is not enough: its expiry is not signed, so any member could bring it forward."""

    def remember(self, record: PeerRecord) -> None:
        """Reserve the id of this record for `lost_for`, if it is the hash of the record's key."""
        context, node_id = self._context, record.node_id
        required = context.rules.mode is Admission.REQUIRE
        if required and node_id == bound_id(bytes.fromhex(record.node_key)):
            self._owned_until[node_id] = context.now.monotonic + context.config.lost_for

    def belongs_to_another(self, node_id: str, node_key: str) -> bool:
        """Whether this id is the hash of another key that we know, and proofs are required.

        The id then stays reserved for that key even while its node is silent or gone.

        The format of an id proves nothing: the id of a legacy signer looks the same, and the node
        that replaces it inherits that id. With a members file, the operator says which keys may
        have an id.
        """
        rules = self._context.rules
        if rules.mode is not Admission.REQUIRE or rules.members is not None:
            return False
        if (member := self._table.get(node_id)) is not None:
            known = member.record.node_key
        elif (row := self._unlisted.get(node_id)) is not None:
            known = record_of(row).node_key
        else:
            remembered = self._owned_until.get(node_id, -inf) > self._context.now.monotonic
            return remembered and node_id != bound_id(bytes.fromhex(node_key))
        return known not in ("", node_key) and node_id == bound_id(bytes.fromhex(known))


def conflicts_with_live_member(record: PeerRecord, known: Member) -> bool:
    """Whether a record with another key claims an id that is the hash of the known key.

    Unless the id is reserved, the record is accepted once the known node is silent: a node that
    lost its disk has a new key. This rule holds in every admission mode.
    """
    return (
        known.record.native
        and known.record.node_key != record.node_key
        and known.verdict is Verdict.ALIVE
        and known.record.left is None
        and known.record.node_id == bound_id(bytes.fromhex(known.record.node_key))
    )
