"""Stops a node from using an ID that is derived from another node's public key."""

from math import inf

from gossip.core.bounded import BoundedDict
from gossip.core.context import Context
from gossip.core.members.admission_rules import Admission
from gossip.core.members.member import Member, Verdict, record_of
from gossip.core.members.member_list import MemberList
from gossip.core.members.record import PeerRecord, bound_id
from gossip.core.members.unlisted import UnlistedRows


class ReservedIds:
    """Reserves each key-derived node ID for that key, while authentication is required."""

    def __init__(self, context: Context, table: MemberList, unlisted: UnlistedRows) -> None:
        self._context = context
        self._table = table
        self._unlisted = unlisted
        self._owned_until = BoundedDict[str, float](context.config.limits.members)
        """The IDs that are derived from a key, with the monotonic time until which each stays
        reserved. We can't rely on the member's row for this. Its expiry isn't signed, so any member
        could make it expire early."""

    def remember(self, record: PeerRecord) -> None:
        """Reserve the id of this record for `lost_for`, if it is the hash of the record's key."""
        context, node_id = self._context, record.node_id
        required = context.rules.mode is Admission.REQUIRE
        if required and node_id == bound_id(bytes.fromhex(record.node_key)):
            self._owned_until[node_id] = context.now.monotonic + context.config.lost_for

    def belongs_to_another(self, node_id: str, node_key: str) -> bool:
        """Return True if this ID is reserved for a different key that we know.

        An ID is reserved if it is the hash of that key and authentication is required. It stays
        reserved even while its node is unresponsive or gone.

        The format of an ID isn't enough to tell. A legacy signer's ID looks the same, and the node
        that replaces the signer inherits its ID. If there is a members file, the file decides which
        keys may use an ID, and nothing is reserved.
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
    """Return True if a record claims the key-derived ID of a live member, but has another key.

    This check applies in every admission mode. Once the known member is suspected or gone, the
    record is accepted unless the ID is reserved, because a node that lost its disk has a new key.
    """
    return (
        known.record.native
        and known.record.node_key != record.node_key
        and known.verdict is Verdict.ALIVE
        and known.record.left is None
        and known.record.node_id == bound_id(bytes.fromhex(known.record.node_key))
    )
