"""The names that this module exported up to release 0.8, for projects that still import them.

New code should import the model admins from `gossip.admin.members` and `gossip.admin.node`.
"""

from gossip.admin.members import MemberAdmin as PeerAdmin
from gossip.admin.node import NodeAdmin
from gossip.models import NodeRow, PeerRow

__all__ = ["NodeAdmin", "NodeRow", "PeerAdmin", "PeerRow"]
