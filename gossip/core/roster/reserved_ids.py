"""Stops a node from using an ID that is derived from another node's public key."""

from math import inf

from gossip.core.helpers.bounded import BoundedDict
from gossip.core.machine.context import Context
from gossip.core.members.record import PeerRecord, bound_id
from gossip.core.roster.member import Member, Verdict, record_of
from gossip.core.roster.member_list import MemberList
from gossip.core.roster.unlisted import UnlistedRows
from gossip.core.trust.admission_rules import Admission


class ReservedIds:
    """Stops other nodes from using a node ID that is the hash of a member's public key.

    This applies only while authentication is required and there is no members file.
    """

    def __init__(self, context: Context, table: MemberList, unlisted: UnlistedRows) -> None:
        self._context = context
        self._table = table
        self._unlisted = unlisted
        self._owned_until = BoundedDict[str, float](context.config.limits.members)
        """Maps each reserved node ID to the monotonic time at which its reservation ends.

        We don't use the expiry time in the member table for this. That time isn't signed, so any
        member could shorten it.
        """

    def remember(self, record: PeerRecord) -> None:
        """Reserve this record's node ID for `lost_for` seconds, if authentication is required.

        An ID is reserved only if it is the hash of the public key in the record.
        """
        context, node_id = self._context, record.node_id
        required = context.rules.mode is Admission.REQUIRE
        if required and node_id == bound_id(bytes.fromhex(record.node_key)):
            self._owned_until[node_id] = context.now.monotonic + context.config.lost_for

    def belongs_to_another(self, node_id: str, node_key: str) -> bool:
        """Return True if this node ID is reserved for a public key other than `node_key`.

        If authentication is required, an ID that is the hash of a known member's public key is
        reserved for that member. It stays reserved while the member is unresponsive, and for a
        limited time after it has gone.

        An ID that merely looks like such a hash isn't reserved. Legacy nodes that sign their
        messages have IDs of the same format, and a node that replaces one inherits its ID.

        If there is a members file, the file decides which keys may use an ID, and nothing is
        reserved.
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
    """Return True if `record` uses a live member's ID with a different public key.

    This applies in every admission mode, but only if the ID is the hash of the member's public key.
    It stops applying once the member is suspected or gone, because a node that lost its disk
    returns with a new key. `ReservedIds` may still reject the record in that case.
    """
    return (
        known.record.native
        and known.record.node_key != record.node_key
        and known.verdict is Verdict.ALIVE
        and known.record.left is None
        and known.record.node_id == bound_id(bytes.fromhex(known.record.node_key))
    )
